package progressive

import (
	"context"
	"net/http"

	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/output/remux"
	"weir/splitter/internal/transport/netio"
	"weir/splitter/internal/web"
)

// An httpViewer is a viewer that receives a live stream as one long HTTP response.
type httpViewer struct {
	meter *live.ViewerTrafficMeter
	group *flow.ReceiverGroup
	out   streamWriter // set before the first write

	cues    *remux.CueLog // nil unless the player page has asked for subtitles
	nextCue int
}

// serveStream serves a continuous response with web.ServeContinuous, and calls play with a new httpViewer.
func serveStream[P interface {
	remux.Packager
	Start(context.Context) *F
}, F any](
	s *server, w http.ResponseWriter, r *http.Request, stream *remux.PackagerOutput[P],
	play func(x *httpViewer, packager P, first *F) error,
) {
	web.ServeContinuous(s.Router, w, r, stream, func(meter *live.ViewerTrafficMeter, packager P, first *F) error {
		return play(&httpViewer{meter: meter, group: stream.Viewers}, packager, first)
	})
}

// streamMP4 writes fragments, and an init segment before the first one and whenever it changes.
func (w *httpViewer) streamMP4(ctx context.Context, packager *mp4.Packager, first *mp4.Fragment) error {
	head := (*mp4.InitSegment)(nil)
	return streamChunks(ctx, w, packager, first, func(f *mp4.Fragment) error {
		another := f.Head != head
		head = f.Head
		return w.writeFragment(ctx, f, another)
	})
}

// streamTS writes bursts, and marks the discontinuity where the viewer skips some.
func (w *httpViewer) streamTS(
	ctx context.Context, packager skipAheadPackager[*mpegts.PacketBurst], first *mpegts.PacketBurst,
) error {
	var marker tsrtp.ViewerSkipSplicer
	var last *mpegts.PacketBurst
	return streamChunks(ctx, w, packager, first, func(b *mpegts.PacketBurst) error {
		if last != nil && last.After() != b {
			marker.Skip()
		}
		last = b
		if ts := marker.Mark(b.Bytes); len(ts) > 0 {
			return w.write(ctx, ts)
		}
		return nil
	})
}

// streamFLV writes the file header and then bursts, with the codec configurations first and whenever they change.
func (w *httpViewer) streamFLV(ctx context.Context, packager *flv.Packager, first *flv.Burst) error {
	head, config := first.Config.FileHeader(), (*flv.Config)(nil)
	return streamChunks(ctx, w, packager, first, func(b *flv.Burst) error {
		if b.Config != config {
			for _, t := range b.ConfigTags(config) {
				head = t.Append(head)
			}
			if err := w.write(ctx, head); err != nil {
				return err
			}
			head, config = nil, b.Config
		}
		err := w.write(ctx, b.Bytes)
		if err == nil { // or HTTP/2 may still be reading them
			b.Release()
		}
		return err
	})
}

// A skipAheadPackager is a packager that can move a slow viewer ahead. Skip returns its argument if the viewer is not
// behind.
type skipAheadPackager[P any] interface{ Skip(P) P }

// streamChunks writes chunk after chunk until the feed ends, the viewer leaves, or a write times out. A viewer that
// falls behind skips to a later start point.
func streamChunks[P netio.ChainItem[P]](
	ctx context.Context, x *httpViewer, packager skipAheadPackager[P], first P, write func(P) error,
) error {
	v := netio.ChainViewer[P]{Group: x.group, Write: write, Skip: packager.Skip, Meter: x.meter}
	if out, ok := x.out.(*httpWriter); ok {
		v.Conn = &out.stream
		v.Write = func(p P) error {
			out.isBehind = p.After() != *new(P)
			if err := write(p); err != nil || out.isBehind {
				return err
			}
			return out.flush()
		}
	}
	return v.Stream(ctx, first)
}

// writeFragment writes a fragment, preceded by its init segment if declare is set.
func (w *httpViewer) writeFragment(ctx context.Context, f *mp4.Fragment, declare bool) error {
	pieces := [][]byte{f.Bytes}
	if declare {
		if err := w.out.setInit(ctx, f.Head); err != nil {
			return err
		}
		pieces = [][]byte{f.Head.Bytes, f.StartBytes()}
	}
	if w.cues != nil {
		var boxes []byte
		if boxes, w.nextCue = w.cues.Since(w.nextCue); len(boxes) > 0 {
			pieces = append(pieces, boxes)
		}
	}
	for _, b := range pieces {
		if err := w.write(ctx, b); err != nil {
			return err
		}
	}
	return nil
}

// write sends b and counts it.
func (w *httpViewer) write(ctx context.Context, b []byte) error {
	if err := w.out.write(ctx, b); err != nil {
		return err
	}
	w.meter.Sent(len(b))
	return nil
}
