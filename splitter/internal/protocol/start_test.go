package protocol

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/proxy/rtp"
	"weir/splitter/flow"
	"weir/splitter/internal/format/tsrtp"
	"weir/splitter/internal/live/livetest"
)

// A newcomer is a Sink that looks after each packet how a viewer would begin who comes now.
type joinProbe struct {
	livetest.FlowSink
	firstPayloads chan []byte // the first packets that one got
}

func (n joinProbe) Packet(medium int, pkt []byte, now time.Time) {
	n.FlowSink.Packet(medium, pkt, now)
	r := n.Flow.NewReader()
	if !r.Ready() || !r.More() {
		return
	}
	var first []byte
	for range 3 {
		if pkt, _ := r.Packet(); pkt != nil {
			first = append(first, rtp.Payload(pkt)...)
		}
	}
	select {
	case n.firstPayloads <- first:
	default:
	}
}

// The first viewer of a transport stream begins with tables and a key frame, wherever the source has come to it. A programme that is
// not there is refused.
func TestTSStartsAtKeyframe(t *testing.T) {
	clip := livetest.Clip(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Write(clip[300*tsrtp.PacketSize:]) //nolint:errcheck // the source may have gone
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	}))
	defer server.Close()
	run := func(path string) (first []byte, err error) {
		ctx, cancel := context.WithTimeout(t.Context(), proxytest.Timeout)
		defer cancel()
		s, err := openURL(t, ctx, server.URL+path)
		if err != nil {
			return nil, err
		}
		defer s.Close()
		in := flow.NewPool(1, 0).New(s.Description())
		in.Begin(s.Description(), time.Now())
		defer func() { in.End(time.Now()) }()
		sink, done := joinProbe{livetest.FlowSink{Flow: in}, make(chan []byte, 1)}, make(chan error, 1)
		go func() { done <- s.Run(ctx, sink) }()
		select {
		case first = <-sink.firstPayloads:
			cancel()
			<-done
		case err = <-done:
		}
		return first, err
	}
	for _, path := range []string{"/", "/#program=1"} {
		if first, err := run(path); err != nil || !rtp.MP2T.HasPAT(first) || !rtp.MP2T.IsKey(first) {
			t.Errorf("%s: %d bytes without tables or a key frame, %v", path, len(first), err)
		}
	}
	if _, err := run("/#program=5"); err == nil || !strings.Contains(err.Error(), "no program 5: it has [1]") {
		t.Errorf("another programme: %v", err)
	}
}
