apiVersion: v2
name: weir
description: A cluster of Weir edges, which restream live sources, cache HLS and DASH, and serve VOD
type: application
version: 0.1.0
kubeVersion: ">=1.30.0-0" # for the sleep action of preStop
keywords: [streaming, rtsp, hls, dash, cdn]
