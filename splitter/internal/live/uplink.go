package live

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"weir/proxy/traffic/uplink"
)

// Uplink returns the feed's share of the link to the origins. It returns nil if f is nil or does not play.
func (f *Feed) Uplink() *uplink.Stream {
	if f == nil {
		return nil
	}
	return f.uplink
}

// AdmitPull returns a refusal if the feed is new, and known not to fit the link to the origins.
func (f *Feed) AdmitPull(ctx context.Context) error {
	if f.uplink == nil || !f.isOpening() {
		return nil
	}
	return f.reg.uplink.Admit(ctx, f.ID())
}

// awaitVerdict returns the error for the requests of a feed that has finished opening.
func (f *Feed) awaitVerdict(ctx context.Context) error {
	if f.err != nil || f.reg.uplink.Bandwidth() == 0 || f.ViewerCount() > 0 {
		return f.err
	}
	defer f.extendGrace()
	return f.uplink.AwaitVerdict(ctx)
}

// observeUplink reports the progress of a pull from an origin, and ends the pull if the link has no room for it.
func (f *Feed) observeUplink() {
	received := f.Flow.BytesReceived()
	s := uplink.Sample{Bytes: int(received - f.uplinkBytes)}
	f.uplinkBytes = received
	s.Position, s.Arrived = f.Flow.LiveEdge()
	if !f.Origin().UsesUplink || s.Arrived.IsZero() {
		return
	}
	s.IsLingering = (f.IsLingering() || f.isQuiet()) && !f.isAlwaysOn()
	switch err := f.uplink.Observe(s); {
	case errors.Is(err, uplink.ErrLingering):
		f.inTheWayAt.Store(time.Now())
		if hasEnded, _ := f.endIfUnwatched(); hasEnded {
			f.stopPull()
		}
	case err != nil:
		f.Log.Warn("stream refused", zap.Error(err))
		f.stopPull()
	}
}

func (f *Feed) isAlwaysOn() bool {
	return f.IsTimeshifted() || slices.Contains(f.reg.origins.Always(), f.Path)
}

// A PolledOutput is an Output whose viewers leave without notice, and stay subscribed until they time out.
type PolledOutput interface {
	Output
	// QuietViewers returns the number of its viewers if the next request of each is overdue, and otherwise 0.
	QuietViewers() int
}

// isQuiet reports whether all viewers have probably left.
func (f *Feed) isQuiet() bool {
	out, viewers := findOutput[PolledOutput](f), f.ViewerCount()
	return out != nil && viewers > 0 && out.QuietViewers() == viewers
}

// IsInTheWay reports whether other streams wait for the feed's end, so that its viewers should time out early.
func (f *Feed) IsInTheWay() bool { return time.Since(f.inTheWayAt.Load()) < time.Second }
