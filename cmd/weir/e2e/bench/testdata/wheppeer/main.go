// Command wheppeer is a WHEP server as most are built: on pion/webrtc with its default interceptors, and with one UDP
// port. It forwards the H.264 RTP packets that arrive at -rtp. BenchmarkWHEP compares Weir with it.
package main

import (
	"bytes"
	"flag"
	"io"
	"log"
	"net"
	"net/http"
	"runtime"
	"sync/atomic"

	"github.com/pion/webrtc/v4"
)

func main() {
	listen, input := flag.String("listen", "", "HTTP address"), flag.String("rtp", "", "UDP address of the input")
	flag.Parse()
	var settings webrtc.SettingEngine
	settings.SetICEUDPMux(webrtc.NewICEUDPMux(nil, must(net.ListenPacket("udp4", "127.0.0.1:0"))))
	settings.SetIncludeLoopbackCandidate(true)
	settings.SetNetworkTypes([]webrtc.NetworkType{webrtc.NetworkTypeUDP4})
	settings.SetLite(true)
	api := webrtc.NewAPI(webrtc.WithSettingEngine(settings))
	var tracks []*webrtc.TrackLocalStaticRTP
	for range runtime.GOMAXPROCS(0) { // one goroutine writes to all viewers of a track
		codec := webrtc.RTPCodecCapability{MimeType: webrtc.MimeTypeH264}
		tracks = append(tracks, must(webrtc.NewTrackLocalStaticRTP(codec, "v", "s")))
	}
	go forward(must(net.ListenPacket("udp", *input)).(*net.UDPConn), tracks)
	var viewers atomic.Int64
	log.Fatal(http.ListenAndServe(*listen, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		track := tracks[int(viewers.Add(1))%len(tracks)]
		answer := play(api, track, string(must(io.ReadAll(r.Body))))
		w.WriteHeader(http.StatusCreated)
		io.WriteString(w, answer)
	})))
}

func forward(c *net.UDPConn, tracks []*webrtc.TrackLocalStaticRTP) {
	var queues []chan []byte
	for _, track := range tracks {
		queue := make(chan []byte, 1024)
		queues = append(queues, queue)
		go func() {
			for pkt := range queue {
				track.Write(pkt)
			}
		}()
	}
	c.SetReadBuffer(4 << 20)
	for buf := make([]byte, 1500); ; {
		pkt := buf[:must(c.Read(buf))]
		for _, queue := range queues {
			queue <- bytes.Clone(pkt)
		}
	}
}

func play(api *webrtc.API, track webrtc.TrackLocal, offer string) (answer string) {
	peer := must(api.NewPeerConnection(webrtc.Configuration{}))
	sender := must(peer.AddTrack(track))
	go func() { // the interceptors see only the RTCP that is read
		buf := make([]byte, 1500)
		for err := error(nil); err == nil; {
			_, _, err = sender.Read(buf)
		}
	}()
	must(0, peer.SetRemoteDescription(webrtc.SessionDescription{Type: webrtc.SDPTypeOffer, SDP: offer}))
	gathered := webrtc.GatheringCompletePromise(peer)
	must(0, peer.SetLocalDescription(must(peer.CreateAnswer(nil))))
	<-gathered
	return peer.LocalDescription().SDP
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
