package proxy

import (
	"sync/atomic"
	"time"
)

// A Demand says what an HTTP request is for. The zero value is a viewer's request for anything but a live segment.
type Demand struct {
	Segment    LiveSegment // if it is zero, the manifests that the edge has seen decide
	IsPrefetch bool        // it may be refused while it is in the background
	IsLive     bool        // set with the response, and used only by its reader

	isBackground atomic.Bool   // no viewer waits for the response
	isWithdrawn  atomic.Bool   // none is expected anymore
	promoted     chan struct{} // closed when isBackground is cleared
}

// A LiveSegment describes a file of a live HLS or DASH stream.
type LiveSegment struct {
	Rendition string        // identifies its playlist or Representation
	Title     string        // the same for the renditions between which a player may switch
	Path      string        // of its manifest, for operators
	Duration  time.Duration // 0 for an init section
	Interval  time.Duration // the longest time between two segments
}

// BackgroundDemand returns the Demand of a prefetch or of warming.
func BackgroundDemand() *Demand {
	d := &Demand{promoted: make(chan struct{})}
	d.isBackground.Store(true)
	return d
}

// IsBackground reports whether d is a result of BackgroundDemand that has not been promoted. d may be nil.
func (d *Demand) IsBackground() bool { return d != nil && d.isBackground.Load() }

// Promote records that a viewer waits for the response. d may be nil.
func (d *Demand) Promote() {
	if d.IsBackground() && d.isBackground.Swap(false) {
		close(d.promoted)
	}
}

// Promoted returns a channel that is closed when a background request is promoted.
func (d *Demand) Promoted() <-chan struct{} { return d.promoted }

// Withdraw records that a prefetch was a wrong guess. d may be nil.
func (d *Demand) Withdraw() {
	if d != nil {
		d.isWithdrawn.Store(true)
	}
}

// IsWithdrawn reports whether d has been withdrawn and not promoted. d may be nil.
func (d *Demand) IsWithdrawn() bool { return d.IsBackground() && d.isWithdrawn.Load() }
