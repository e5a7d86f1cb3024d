// Command viewer is a WHEP client on pion/webrtc, the library of MediaMTX and go2rtc. It prints the timestamp of each
// video frame, and asks for a keyframe every second, as MediaMTX does every two. If the endpoint names a TURN server,
// it connects only through that.
package main

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/pion/ice/v4"
	"github.com/pion/rtcp"
	"github.com/pion/webrtc/v4"
)

func main() {
	url := os.Args[1]
	var settings webrtc.SettingEngine
	settings.SetIncludeLoopbackCandidate(true)
	settings.SetInterfaceFilter(func(name string) bool { return strings.HasPrefix(name, "lo") })
	settings.SetICEMulticastDNSMode(ice.MulticastDNSModeDisabled)
	peer := must(webrtc.NewAPI(webrtc.WithSettingEngine(settings)).NewPeerConnection(configure(url)))
	receive := webrtc.RTPTransceiverInit{Direction: webrtc.RTPTransceiverDirectionRecvonly}
	for _, kind := range []webrtc.RTPCodecType{webrtc.RTPCodecTypeVideo, webrtc.RTPCodecTypeAudio} {
		must(peer.AddTransceiverFromKind(kind, receive))
	}
	peer.OnTrack(func(track *webrtc.TrackRemote, _ *webrtc.RTPReceiver) {
		if track.Kind() == webrtc.RTPCodecTypeVideo {
			go requestKeyframes(peer, track)
			printFrames(track)
		}
	})
	offer := must(peer.CreateOffer(nil))
	check(peer.SetLocalDescription(offer))
	answer := must(io.ReadAll(must(http.Post(url, "application/sdp", strings.NewReader(offer.SDP))).Body))
	check(peer.SetRemoteDescription(webrtc.SessionDescription{Type: webrtc.SDPTypeAnswer, SDP: string(answer)}))
	select {}
}

func configure(url string) (c webrtc.Configuration) {
	link := regexp.MustCompile(`<(turn:.*)>.* username="(.*?)"; credential="(.*?)"`)
	if m := link.FindStringSubmatch(must(http.Head(url)).Header.Get("Link")); m != nil {
		c.ICEServers = []webrtc.ICEServer{{URLs: m[1:2], Username: m[2], Credential: m[3]}}
		c.ICETransportPolicy = webrtc.ICETransportPolicyRelay
	}
	return c
}

func requestKeyframes(peer *webrtc.PeerConnection, track *webrtc.TrackRemote) {
	for range time.Tick(time.Second) {
		check(peer.WriteRTCP([]rtcp.Packet{&rtcp.PictureLossIndication{MediaSSRC: uint32(track.SSRC())}}))
	}
}

func printFrames(track *webrtc.TrackRemote) {
	for {
		pkt, _, err := track.ReadRTP()
		check(err)
		if pkt.Marker {
			fmt.Println("frame", pkt.Timestamp)
		}
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}
