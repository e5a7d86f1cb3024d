package origintest

import (
	"context"
	"fmt"
	"strings"
	"testing"

	wrtp "weir/proxy/format/rtp"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
)

func TestMain(m *testing.M) { proxytest.Main(m) }

// startOrigin runs an origin until the test ends.
func startOrigin(t testing.TB, opt Options) *Origin {
	t.Helper()
	opt.Addr = proxytest.Host() + ":0"
	o, err := New(opt)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- o.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run: %v", err)
		}
	})
	return o
}

// A viewer is a scripted RTSP client that discards the frames received before each response.
type viewer struct{ *proxytest.Player }

func dial(t testing.TB, o *Origin, path string) *viewer {
	t.Helper()
	return &viewer{proxytest.Dial(t, o.URL()+path)}
}

// do sends a request and returns the response, whatever its status.
func (v *viewer) do(method, url string, header ...string) *wire.Response {
	v.T.Helper()
	v.Send(method, url, header...)
	res := v.ReadResponse()
	v.Frames = nil
	return res
}

// ok is like do, but fails the test unless the status is 200.
func (v *viewer) ok(method, url string, header ...string) *wire.Response {
	v.T.Helper()
	res := v.do(method, url, header...)
	if res.Code != 200 {
		v.T.Fatalf("%s %s: %d %s", method, url, res.Code, res.Phrase)
	}
	return res
}

// setup sets up n tracks on channels 0, 2 and so on, and returns their announced SSRCs.
func (v *viewer) setup(n int) (ssrcs []string) {
	v.T.Helper()
	for i := range n {
		res := v.ok("SETUP", fmt.Sprintf("%s/trackID=%d", v.URL, i),
			"Transport", fmt.Sprintf("RTP/AVP/TCP;unicast;interleaved=%d-%d", 2*i, 2*i+1))
		v.SaveSession(res)
		_, ssrc, _ := strings.Cut(res.Header.Get("Transport"), "ssrc=")
		ssrcs = append(ssrcs, ssrc)
	}
	return ssrcs
}

// rtp returns the next RTP packet on a channel.
func (v *viewer) rtp(channel byte) []byte {
	v.T.Helper()
	for {
		if c, p := v.Frame(); c == channel && wrtp.Valid(p) {
			return p
		}
	}
}
