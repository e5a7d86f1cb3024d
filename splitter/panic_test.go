//go:build e2e

package splitter_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/url"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/front"
	"weir/proxy/server/origintest"
	"weir/splitter/internal/live"
)

// A buggySource panics in one of its methods. It is its own link.
type buggySource struct {
	net.Conn
	panicIn string
	desc    *sdp.Session
}

func (s buggySource) fail(method string) {
	if s.panicIn == method {
		panic("injected")
	}
}

func (s buggySource) Open(context.Context) (live.Source, error) {
	s.fail("Open")
	return buggyStream{s}, nil
}

type buggyStream struct{ source buggySource }

func (s buggyStream) Description() *sdp.Session   { s.source.fail("Description"); return s.source.desc }
func (buggyStream) Features() live.SourceFeatures { return live.SourceFeatures{} }
func (s buggyStream) Close()                      { s.source.fail("Close") }

func (s buggyStream) Run(context.Context, live.Sink) error {
	s.source.fail("Run")
	return io.EOF
}

// startEdgeWithLog runs an edge for RTSP and HTTP that logs to log.
func startEdgeWithLog(t *testing.T, log *zap.Logger, up proxy.Upstream, gate proxy.Admitter) *edge {
	o := edgeOptions()
	o.ReconnectTimeout = 0
	s, err := newSplitter(o, proxy.Env{
		Next: proxy.Refuse, Upstream: up, Gate: gate, Peers: proxy.Alone, Log: log, Metrics: prometheus.NewRegistry(),
	})
	proxytest.Must(t, err)
	proxytest.Background(t, s.Run)
	f, _ := edgetest.Front(t, front.Options{RTSP: "127.0.0.1:0", HTTP: "127.0.0.1:0"}, s, proxy.Open)
	return &edge{Splitter: s, url: "rtsp://" + f.RTSPAddr().String(), httpAddr: f.HTTPAddr().String()}
}

func TestPanicInSourceEndsOneFeed(t *testing.T) {
	t.Parallel()
	origins := newBalancer(t, edgetest.Origin(t, origintest.Options{}).URL())
	for _, method := range []string{"Open", "Description", "Run", "Close"} {
		panics := proxytest.WatchPanics(t, proxy.ScopeSource)
		link, peer := net.Pipe()
		up := &proxytest.Upstream{DialFunc: func(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
			if w.Path == clockPath {
				return origins.DialRTSP(ctx, w)
			}
			source := buggySource{link, method, proxytest.ParseSDP(t, proxytest.SDPVideoAudio)}
			return &proxy.Link{Conn: source, URL: &url.URL{Scheme: "file"}, Fail: func(error) {}}, nil
		}}
		e := startEdgeWithLog(t, panics.Log, up, proxy.Open)
		healthy := edgetest.Watch(t, e.url+clockPath, "tcp")
		dialRaw(t, e).roundTrip("DESCRIBE", e.url+"/buggy")
		panics.Expect("." + method)
		if _, err := peer.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("%s: the link was not closed: %v", method, err)
		}
		proxytest.WaitFor(t, "the end of the feed", func() bool { return e.feedStatus("/buggy") == nil })
		e.Ping()
		waitPackets(t, 0, 5, healthy)
	}
}

// A buggyGate gives the next viewer a ticket that panics when a fan-out worker counts bytes on it.
type buggyGate struct {
	proxytest.FakeAdmitter
	next atomic.Bool
}

func (g *buggyGate) Admit(ctx context.Context, v *proxy.Viewer) (proxy.Ticket, error) {
	ticket, err := g.FakeAdmitter.Admit(ctx, v)
	if g.next.Swap(false) {
		ticket = buggyTicket{ticket}
	}
	return ticket, err
}

type buggyTicket struct{ proxy.Ticket }

func (buggyTicket) Sent(int) {
	if bytes.Contains(debug.Stack(), []byte("flow.(*fanoutWorker)")) {
		panic("injected")
	}
}

func TestPanicOnWorkerEndsOneViewer(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	for _, transport := range []string{"tcp", "udp", "/live.mp4", ".ts"} {
		panics, gate := proxytest.WatchPanics(t, proxy.ScopeFanout), &buggyGate{}
		e := startEdgeWithLog(t, panics.Log, newBalancer(t, origin.URL()), gate)
		healthy := openViewers(t, 2*runtime.GOMAXPROCS(0), e.url+clockPath, "tcp") // on every worker
		gate.next.Store(true)
		if transport == "tcp" || transport == "udp" {
			w := edgetest.Watch(t, e.url+clockPath, transport)
			proxytest.WaitFor(t, transport+": the viewer's end", func() bool { return w.Err() != nil })
		} else {
			io.Copy(io.Discard, get(t, "http://"+e.httpAddr+clockPath+transport).Body) //nolint:errcheck // it must end
		}
		panics.Expect("buggyTicket")
		proxytest.WaitFor(t, transport+": the release of the slot", func() bool { return gate.Count().Closes == 1 })
		waitPackets(t, 0, 5, healthy...)
		checkNoLoss(t, e, healthy...)
	}
}
