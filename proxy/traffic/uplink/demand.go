package uplink

import (
	"context"
	"sync/atomic"
	"time"
)

// A Demand says what an HTTP request is for. The zero value is a viewer's request for anything but a live segment.
type Demand struct {
	Segment    Segment // if it is zero, Scheduler.Streams decides
	IsPrefetch bool    // it may be refused while it is in the background

	isLive       bool          // set with the response, and used only by its reader
	isBackground atomic.Bool   // no viewer waits for the response
	isWithdrawn  atomic.Bool   // none is expected anymore
	promoted     chan struct{} // closed when isBackground is cleared
}

// A Segment describes a file of a live HLS or DASH stream.
type Segment struct {
	Rendition string        // identifies its playlist or Representation
	Title     string        // the same for the renditions between which a player may switch
	Path      string        // of its manifest, for operators
	Duration  time.Duration // 0 for an init section
	Interval  time.Duration // the longest time between two segments
}

// Background returns the Demand of a prefetch or of warming.
func Background() *Demand {
	d := &Demand{promoted: make(chan struct{})}
	d.isBackground.Store(true)
	return d
}

// IsBackground reports whether d is a result of Background that has not been promoted. d may be nil.
func (d *Demand) IsBackground() bool { return d != nil && d.isBackground.Load() }

// Promote records that a viewer waits for the response. d may be nil.
func (d *Demand) Promote() {
	if d.IsBackground() && d.isBackground.Swap(false) {
		close(d.promoted)
	}
}

// Withdraw records that a prefetch was a wrong guess. d may be nil.
func (d *Demand) Withdraw() {
	if d != nil {
		d.isWithdrawn.Store(true)
	}
}

// IsWithdrawn reports whether d has been withdrawn and not promoted. d may be nil.
func (d *Demand) IsWithdrawn() bool { return d.IsBackground() && d.isWithdrawn.Load() }

// class returns the priority. A prefetched live segment is as urgent as a requested one, since its viewers have only
// seconds of buffer.
func (d *Demand) class() class {
	switch {
	case d.isLive:
		return live
	case d.IsBackground():
		return background
	}
	return viewer
}

type demandKey struct{}

// WithDemand returns the context for a request. Its responses must be read one after the other.
func WithDemand(ctx context.Context, d *Demand) context.Context {
	return context.WithValue(ctx, demandKey{}, d)
}

// DemandOf returns the value of WithDemand, or nil.
func DemandOf(ctx context.Context) *Demand {
	d, _ := ctx.Value(demandKey{}).(*Demand)
	return d
}
