package protocol

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/media/flow"
)

// A joinProbe is a Sink that checks after each packet where a new viewer would start.
type joinProbe struct {
	livetest.FlowSink
	firstPayloads chan []byte // the first three payloads of the first viewer that could start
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

// The first viewer of an MPEG-TS source starts with a PAT and a keyframe, even if the source starts in the middle of a
// GOP. A missing program is refused.
func TestTSStartsAtKeyframe(t *testing.T) {
	clip := livetest.Clip(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Write(clip[300*tsrtp.PacketSize:]) //nolint:errcheck // the client may have left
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
		in := flow.NewFanoutPool(1, 0).New(s.Description())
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
			t.Errorf("%s: the first %d bytes lack a PAT or a keyframe: %v", path, len(first), err)
		}
	}
	if _, err := run("/#program=5"); err == nil || !strings.Contains(err.Error(), "no program 5: it has [1]") {
		t.Errorf("missing program: %v", err)
	}
}
