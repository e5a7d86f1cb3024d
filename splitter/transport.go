package splitter

import (
	"context"
	"net/http"
	"time"

	"weir/proxy/sdp"
	"weir/splitter/flow"
	"weir/splitter/mpegts"
)

// transportEnding is what the name of a feed's transport stream ends with.
const transportEnding = ".ts"

var transportKind = kind[*mpegts.Packager]{true, (*flow.Flow).NewReader,
	func(from *flow.Reader, media []sdp.Media) (*mpegts.Packager, error) {
		p, err := mpegts.New(from, media)
		if err == nil {
			p.Gather = gatherTransport
		}
		return p, err
	}}

// gatherTransport is how much goes to a viewer over HTTP at once. Players keep far more, and each write costs. For 150 viewers of
// 8 Mbit/s the edge took 1.6 times the CPU of a bare writer with a write for each picture, and takes 1.1 times now (Dec 2026).
const gatherTransport = 200 * time.Millisecond

// serveTransport answers with the transport stream of a feed.
func (s *Splitter) serveTransport(w http.ResponseWriter, r *http.Request, f *feed) {
	serveFile(s, w, r, f, &f.transport, func(x *watcher, made *mpegts.Packager, first *mpegts.Burst) (err error) {
		ctx, out := s.endless(w, r, "video/mp2t")
		x.out = out
		defer out.end(false)
		if r.Method != http.MethodHead {
			err = follow(ctx, x, made, first, func(b *mpegts.Burst) error { return x.write(ctx, b.Bytes) })
		}
		return err
	})
}

// endless begins an answer that does not end. It has no chunks, which televisions and old radios do not know.
func (s *Splitter) endless(w http.ResponseWriter, r *http.Request, media string) (context.Context, *reply) {
	h := w.Header()
	h.Set("Content-Type", media)
	h.Set("Cache-Control", "no-store")
	h.Set("Access-Control-Allow-Origin", "*")
	h.Set("X-Accel-Buffering", "no")       // nginx would hold it back
	h.Set("Transfer-Encoding", "identity") // no chunks
	ctx, leave := context.WithCancel(r.Context())
	return ctx, &reply{w: w, rc: http.NewResponseController(w), lag: s.opt.Lag, leave: leave, shared: r.ProtoMajor != 1, bare: true}
}
