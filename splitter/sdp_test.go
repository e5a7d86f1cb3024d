package splitter

import "weir/proxy/proxytest"

// Descriptions of what origins have.
const (
	head      = proxytest.SDPHead
	h264      = proxytest.SDPH264
	h261      = proxytest.SDPH261
	opus      = proxytest.SDPOpus
	metadata  = proxytest.SDPMetadata
	avSDP     = proxytest.SDPVideoAudio
	silentSDP = avSDP + metadata
)

var parseSDP = proxytest.ParseSDP
