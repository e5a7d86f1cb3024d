package rtmp

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/input/publish"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

// An edge is a Server with -publish /live/.
type edge struct {
	*Server
	t    *testing.T
	gate proxytest.FakeAdmitter
	logs *observer.ObservedLogs
}

func newEdge(t *testing.T) *edge {
	core, logs := observer.New(zap.InfoLevel)
	e, log := &edge{t: t, logs: logs}, zap.New(core)
	hub := publish.NewHub(publish.Config{
		Rules: publish.Rules{{Prefix: "/live"}}, Gate: &e.gate, Log: log, Metrics: prometheus.NewRegistry(),
		Timeout: time.Minute, ReconnectTimeout: time.Hour,
		Pull: func(context.Context, *live.Feed) error { return &proxy.Refusal{Reason: proxy.NoOrigin} },
	})
	hub.Feeds = livetest.NewRegistry(t,
		live.RegistryConfig{Pull: hub.Pull, Publishing: hub, Log: log}, livetest.NoBatch)
	e.Server = NewServer(Config{Feeds: hub.Feeds, Publishers: hub, Gate: &e.gate, Log: log, WriteTimeout: time.Minute})
	return e
}

func withEdge(t *testing.T, test func(*testing.T, *edge)) {
	synctest.Test(t, func(t *testing.T) { test(t, newEdge(t)) })
}

// A peer is a client of an edge.
type peer struct {
	*conn
	t      *testing.T
	events chan string // what it has received, except for media
	audio  chan string // the stream ID and the last byte of each frame
	ms     uint32
}

// dial connects to an application, and creates a stream.
func (e *edge) dial(app string) *peer {
	near, far := net.Pipe()
	proxytest.Go(e.t, func(ctx context.Context) {
		defer far.Close()
		context.AfterFunc(ctx, func() { far.Close() })
		far.SetDeadline(time.Now().Add(10 * time.Second)) //nolint:errcheck // as the front does
		e.ServeConn(ctx, &proxy.ClientConn{Conn: far, OnSent: func(int) {}, Client: proxy.Viewer{Protocol: "rtmp"}})
	})
	c := &client{endpoint: endpoint{app: app}}
	proxytest.Must(e.t, c.open(e.t.Context(), near))
	p := &peer{conn: c.conn, t: e.t, events: make(chan string, 100), audio: make(chan string, 10000)}
	go p.receive()
	return p
}

func (p *peer) receive() {
	for m, err := p.read(); err == nil; m, err = p.read() {
		switch r := parseCommand(m.Body); {
		case m.Type == flv.Audio:
			p.audio <- fmt.Sprintf("%d%c", p.in.streamID, m.Body[len(m.Body)-1])
		case m.Type == typeUserControl && m.Body[1] == eventPong:
			p.events <- "pong"
		case m.Type != typeCommand:
		case r.name == "onStatus":
			p.events <- fmt.Sprint(p.in.streamID, ":", strings.TrimPrefix(r.field(1, "code"), "NetStream."))
		default:
			p.events <- fmt.Sprint(r.name, r.transaction)
		}
	}
	p.events <- "closed"
}

// ask sends a message, and checks all that has arrived when the edge is idle again.
func (p *peer) ask(stream uint32, m message, want string) {
	p.t.Helper()
	proxytest.Must(p.t, p.send(stream, m))
	p.want(want)
}

func (p *peer) want(want string) {
	p.t.Helper()
	synctest.Wait()
	var got []string
	for range len(p.events) {
		got = append(got, <-p.events)
	}
	if strings.Join(got, " ") != want {
		p.t.Errorf("got %q, want %q", got, want)
	}
}

const frameDuration = 20 * time.Millisecond

// sendAudio sends G.711 in real time on the streams from 1 on. All samples of a stream are its mark.
func (p *peer) sendAudio(d time.Duration, marks string) {
	for range d / frameDuration {
		for i := range marks {
			body := []byte("\x72" + strings.Repeat(marks[i:i+1], 160))
			proxytest.Must(p.t, p.send(uint32(i+1), message{Type: flv.Audio, Time: p.ms, Body: body}))
		}
		p.ms += 20
		<-time.After(frameDuration)
	}
}

func (p *peer) wantAudio(want string) {
	p.t.Helper()
	synctest.Wait()
	if len(p.audio) == 0 {
		p.t.Error("no audio")
	}
	for range len(p.audio) {
		if got := <-p.audio; got != want {
			p.t.Fatalf("got the frame %s, want only %s", got, want)
		}
	}
}

func (e *edge) publishAudio(app, key, mark string) *peer {
	p := e.dial(app)
	p.ask(1, call("publish", 0, nil, key), "1:Publish.Start")
	p.sendAudio(3*time.Second, mark)
	return p
}

func (e *edge) watch(app, key string) *peer {
	p := e.dial(app)
	proxytest.Must(e.t, p.send(1, call("play", 0, nil, key)))
	return p
}

func TestEveryCallGetsItsResponse(t *testing.T) {
	withEdge(t, func(t *testing.T, e *edge) {
		p := e.dial("live")
		p.ask(0, call("releaseStream", 3, nil, "a"), "_result3")
		p.ask(0, call("FCPublish", 4, nil, "a"), "_result4 onFCPublish0")
		p.ask(0, call("_checkbw", 0, nil), "")
		p.ask(0, call("_result", 5, nil), "")
		p.ask(1, call("publish", 6, nil, "a"), "1:Publish.Start")
		p.ask(0, call("unknown", 7, nil), "_result7")
		p.sendAudio(3*time.Second, "a")

		v := e.watch("live", "a")
		p.sendAudio(time.Second, "a")
		v.want("1:Play.Start")
		proxytest.Must(t, v.send(0, event(eventPing, 1), call("getStreamLength", 3, nil), call("play", 0, nil, "b")))
		p.sendAudio(time.Second, "a")
		v.want("pong _result3 1:Play.Failed")
		v.wantAudio("1a")
	})
}

func TestEncoderMayPublishLateAndAgain(t *testing.T) {
	withEdge(t, func(t *testing.T, e *edge) {
		p := e.dial("live")
		for _, stop := range []message{call("closeStream", 0, nil), call("deleteStream", 0, nil, 1.0)} {
			<-time.After(idleTimeout - time.Second)
			p.ask(1, call("publish", 0, nil, "a"), "1:Publish.Start")
			p.sendAudio(3*time.Second, "a")
			if !e.cfg.Publishers.HasPublisher("/live/a") {
				t.Error("it does not publish")
			}
			p.ask(1, stop, "1:Unpublish.Success")
		}
		<-time.After(idleTimeout - time.Second)
		p.ask(0, connectTo("live", ""), "_result1") // which gains it no time
		<-time.After(time.Second)
		p.want("closed")
	})
}

func TestRefusedPublisherGetsAStatusAndALogLine(t *testing.T) {
	withEdge(t, func(t *testing.T, e *edge) {
		for _, key := range []string{"s3cret%Qz", "s3cret\t", "s3cret\r\n"} {
			e.dial("live").ask(1, call("publish", 0, nil, key), "1:Publish.Rejected")
		}
		refusals := e.logs.FilterMessage("publisher refused").All()
		if len(refusals) != 3 || strings.Contains(fmt.Sprint(refusals), "s3cret") || e.gate.Count().Offences > 0 {
			t.Errorf("logged %v, and counted %+v", refusals, e.gate.Count())
		}
		e.dial("live").ask(1, call("play", 0, nil, "a%"), "1:Play.Failed")
		silent := e.dial("live")
		silent.ask(1, call("publish", 0, nil, "a"), "1:Publish.Start")
		<-time.After(mediaTimeout)
		silent.want("1:Publish.Rejected")
	})
}

func TestStreamsOfOneConnectionAreNeverMixed(t *testing.T) {
	withEdge(t, func(t *testing.T, e *edge) {
		p, v := e.publishAudio("live", "a", "a"), e.dial("live")
		v.ask(0, call("createStream", 3, nil), "_result3")
		proxytest.Must(t, v.send(2, call("play", 0, nil, "a")))
		p.ask(2, call("publish", 0, nil, "b"), "2:Publish.Rejected")
		p.sendAudio(time.Second, "ab")
		p.ask(0, call("FCUnpublish", 0, nil, "b"), "onFCUnpublish0")
		p.ask(2, call("closeStream", 0, nil), "")
		p.ask(0, call("deleteStream", 0, nil, 2.0), "")
		p.sendAudio(time.Second, "ab")
		v.wantAudio("2a")
		p.ask(1, call("publish", 0, nil, "a"), "1:Publish.Start")
		p.ask(1, call("publish", 0, nil, "c"), "1:Publish.Rejected")
		if e.cfg.Publishers.HasPublisher("/live/a") {
			t.Error("the media of c would go to a")
		}
	})
}

func TestDefaultInstance(t *testing.T) {
	withEdge(t, func(t *testing.T, e *edge) {
		f := func(app, key string, wantPaths ...string) {
			t.Helper()
			p := e.publishAudio(app, key, key)
			short, long := e.watch("live", key), e.watch("live/_definst_", key)
			p.sendAudio(time.Second, key)
			short.wantAudio("1" + key)
			long.wantAudio("1" + key)
			var paths []string
			for _, publisher := range e.cfg.Publishers.Publishers(false) {
				paths = append(paths, publisher.Path)
			}
			if !slices.Equal(paths, wantPaths) {
				t.Errorf("%s publishes %v, want %v", app, paths, wantPaths)
			}
			p.ask(1, call("closeStream", 0, nil), "1:Unpublish.Success")
		}
		f("live/_definst_", "a", "/live/_definst_/a", "/live/a")
		f("live", "b", "/live/b")
		if n := e.gate.Count().Checks; n != 7 {
			t.Errorf("%d checks for 3 published paths and 4 viewers", n)
		}
	})
}

func TestRepliesToAViewerAreBounded(t *testing.T) {
	withEdge(t, func(t *testing.T, e *edge) {
		p, v := e.publishAudio("live", "a", "a"), e.watch("live", "a")
		p.sendAudio(time.Second, "a")
		v.want("1:Play.Start")
		for range 10 * maxReplies {
			proxytest.Must(t, v.send(0, event(eventPing, 1)))
		}
		synctest.Wait()
		p.sendAudio(time.Second, "a")
		v.want(strings.TrimSpace(strings.Repeat("pong ", maxReplies)))
	})
}
