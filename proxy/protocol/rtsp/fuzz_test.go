package rtsp

import (
	"strings"
	"testing"

	"github.com/bluenviron/gortsplib/v4/pkg/base"
	"github.com/bluenviron/gortsplib/v4/pkg/headers"

	"weir/proxy"
	"weir/proxy/format/wire"
)

// FuzzTransportHeader checks that gortsplib parses every chosen transport the same way, and that its ports or channels
// are valid. The reply must have no source or destination: gortsplib would resolve the former and send to the latter.
func FuzzTransportHeader(f *testing.F) {
	f.Add("RTP/AVP/TCP;unicast;interleaved=0-1,RTP/AVP;unicast;client_port=4000-4001;mode=\"PLAY\"", true)
	f.Add("RTP/AVP;source=127.0.0.1;destination=127.0.0.2;unicast;client_port=4000", true)
	f.Add("RTP/AVP;mode=\"play\"source=127.0.0.1;client_port=4000-4001", true)
	f.Add("RTP/AVP;x=\";\"destination=127.0.0.1,RTP/AVP/TCP; source=127.0.0.1", false)
	f.Add("RTP/AVP/TCP;;;=,=\",\";source=;interleaved=255", false)
	f.Fuzz(func(t *testing.T, v string, udp bool) {
		o, err := transportPolicy{udp: udp, tcp: !udp, used: []int{0, 7}}.choose(v)
		if err != nil {
			if r := proxy.Refused(err).Reason; r != proxy.BadRequest && r != proxy.BadTransport {
				t.Fatalf("%q: %v", v, err)
			}
			return
		}
		var th headers.Transport
		if err := th.Unmarshal(base.HeaderValue{o.String()}); err != nil {
			t.Fatalf("%q: gortsplib reads %q: %v", v, o, err)
		}
		pair, taken, low, high := th.InterleavedIDs, o.Channels, 0, 255
		if udp {
			pair, taken, low, high = th.ClientPorts, o.Ports, 1024, 65535
		}
		if o.TCP == udp || (th.Protocol == headers.TransportProtocolUDP) != udp || th.Source != nil ||
			th.Destination != nil || pair == nil ||
			*pair != taken || min(taken[0], taken[1]) < low || max(taken[0], taken[1]) > high || taken[0] == taken[1] {
			t.Fatalf("%q: taken is %q", v, o)
		}
		if !udp && (taken[0] < 2 || taken[0] >= 6 && taken[0] <= 8 || taken[1] != taken[0]+1) {
			t.Fatalf("%q: taken is %q, which is another track's", v, o)
		}
	})
}

// FuzzURL checks that Content-Base plus a track's control leads back to the same path and track, and that it contains
// neither query nor credentials.
func FuzzURL(f *testing.F) {
	f.Add("rtsp://edge/cam?token=secret")
	f.Add("rtsps://u:secret@[::1]:322//cam/./x/?secret/trackID=3/")
	f.Add("rtsp://edge/%63am;a,b/trackID=1?/trackID=x")
	f.Add("rtsp://edge?secret#x")
	f.Add("rtsp://a%25b@edge/@?@")
	f.Fuzz(func(t *testing.T, url string) {
		req := &wire.Request{Method: "DESCRIBE", URL: url}
		path, _, err := proxy.RequestTarget(req)
		if err != nil || !isAbsolute(req) {
			return
		}
		base := contentBase(url)
		if strings.ContainsAny(base, "?#") || strings.Contains(strings.Split(base, "/")[2], "@") {
			t.Fatalf("%q: base %q", url, base)
		}
		setup := &wire.Request{Method: "SETUP", URL: base + "trackID=7"}
		again, query, err := proxy.RequestTarget(setup)
		track, named, terr := trackOf(setup)
		if err != nil || terr != nil || again != path || query != "" || !named || track != 7 {
			t.Fatalf("%q: %q leads to %q (not %q), track %d: %v, %v", url, setup.URL, again, path, track, err, terr)
		}
		if info := trackURL(setup.URL+"?secret", 7); info != setup.URL {
			t.Fatalf("%q: RTP-Info has %q, not %q", url, info, setup.URL)
		}
	})
}
