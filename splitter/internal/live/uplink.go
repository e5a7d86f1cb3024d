package live

import (
	"context"
	"errors"
	"slices"

	"go.uber.org/zap"

	"weir/proxy/uplink"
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
	s := uplink.Sample{Bytes: int(received - f.uplinkBytes), IsLingering: f.IsLingering() && !f.isAlwaysOn()}
	f.uplinkBytes = received
	s.Position, s.Arrived = f.Flow.LiveEdge()
	if !f.Origin().UsesUplink || s.Arrived.IsZero() {
		return
	}
	switch err := f.uplink.Observe(s); {
	case errors.Is(err, uplink.ErrLingering):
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
