package flv

import "weir/splitter/internal/media/backlog"

// An audience is the viewers of a packager between two changes. Its address identifies that period.
type audience struct {
	own int // viewers of the packager
	all int // viewers of the stream's FLV packagers together
}

// A gopRecycler reuses the memory of a shared GOP once every viewer has released the first burst of the next one. With
// five viewers per stream, collecting that memory took two fifths of the CPU.
//
// A GOP is left to the garbage collector if a viewer lags by a whole GOP, or has joined or left since it began.
type gopRecycler struct{ previous, current heldGOP }

// A heldGOP is the memory of the bursts from one start point to the next.
type heldGOP struct {
	first    *Burst    // nil once the GOP exceeds backlog.MaxGOPBytes
	audience *audience // when it began
	buffers  []*backlog.Buffer
}

// collect returns the memory of the previous GOP once no viewer can read it any more.
func (r *gopRecycler) collect(current func() *audience) []*backlog.Buffer {
	old, next := r.previous, r.current.first
	if old.audience == nil || next == nil || int(next.releases.Load()) != old.audience.own {
		return nil
	}
	r.previous = heldGOP{}
	if current() != old.audience { // checked last, or a new viewer's release could stand in for a slow one's
		return nil
	}
	return old.buffers
}

// begin starts a GOP.
func (r *gopRecycler) begin(first *Burst, a *audience) {
	r.previous, r.current = r.current, heldGOP{first: first, audience: a}
}

// hold takes over the memory of a burst.
func (r *gopRecycler) hold(b *Burst) {
	if first := r.current.first; first == nil || b.end-first.offset > backlog.MaxGOPBytes {
		*r = gopRecycler{}
	} else {
		r.current.buffers = append(r.current.buffers, b.pooled)
	}
	b.pooled = nil
}
