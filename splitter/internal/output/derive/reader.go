package derive

import (
	"iter"
	"time"

	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/media/frames"
)

// A Mode says which frames a Reader returns.
type Mode int

// The modes. All but Promised keep the conversion running.
const (
	Converted Mode = iota // those that have their data
	RealTime              // likewise, but none that has waited for ffmpeg to start
	Promised              // all at once, as silent AAC with a media.Promise
)

// A Reader is one output's position in a derived track. It is not safe for concurrent use.
type Reader struct {
	conversion *conversion
	mode       Mode
	frame      media.Frame
	next       int64 // the index of the next frame
}

// Open returns a reader of t, which is derived from a track of src, a flow of f. The caller must close it.
func Open(f *live.Feed, src *flow.Flow, t *media.Track, mode Mode) *Reader {
	return outputs.Of(f).get(src, t).open(mode)
}

func (c *conversion) open(mode Mode) *Reader {
	r, t := &Reader{conversion: c, mode: mode}, &c.track
	r.frame = media.Frame{Track: t.ID, Duration: c.timeOf(1), IsKey: true, Audio: frames.AudioParamsOf(t)}
	r.count(1)
	r.Update()
	return r
}

// Close releases the reader.
func (r *Reader) Close() { r.count(-1) }

func (r *Reader) count(delta int) {
	c := r.conversion
	c.mu.Lock()
	defer c.mu.Unlock()
	c.use(delta)
	if r.mode != Promised {
		c.listeners += delta
		c.want(listenerTTL)
	}
	if c.isAbandoned() {
		c.wantedUntil = time.Now().Add(listenerTTL)
	}
}

// Update reads the flow's new packets. Only a running conversion does that itself.
func (r *Reader) Update() { r.conversion.Flush(nil) }

// Wake has a fan-out worker flush a receiver whenever a frame has been converted, until stop is called.
func (r *Reader) Wake(to flow.Receiver) (stop func()) { return r.conversion.woken.Join(to) }

// SkipTo skips the frames that end before a PTS.
func (r *Reader) SkipTo(pts time.Duration) { r.next = r.conversion.indexAt(pts) }

// Frames yields the new frames that start before a PTS. Each is valid until the next.
func (r *Reader) Frames(before time.Duration) iter.Seq[*media.Frame] {
	return func(yield func(*media.Frame) bool) {
		f := &r.frame
		for _, p := range r.available() {
			f.PTS = r.conversion.timeOf(p.Index)
			if f.PTS >= before {
				return
			}
			r.next, f.DTS, f.Data = p.Index+1, f.PTS, p.Data()
			if r.mode == Promised {
				f.Data, f.Promise = mp4.SilentStereo, p
			}
			if f.Data != nil && !yield(f) {
				return
			}
		}
	}
}

// available returns the promises for which the reader need not wait. After a failure, it must not fall behind.
func (r *Reader) available() []*media.Promise {
	c := r.conversion
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.mode == RealTime {
		r.next = max(r.next, c.liveFrom)
	}
	all := c.promisesFrom(r.next)
	if r.mode == Promised || c.hasFailed() {
		return all
	}
	return all[:len(all)-len(c.promisesFrom(max(c.settled, r.next)))]
}
