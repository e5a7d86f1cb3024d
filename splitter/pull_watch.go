package splitter

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"weir/proxy/rtspclient"
)

// watch returns when the source is lost, with the reason, or when ctx is done.
func (pl *pull) watch(ctx context.Context) error {
	tick := time.NewTicker(min(quietEvery, pl.silence/4))
	defer tick.Stop()
	start := time.Now()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-pl.ended:
			select {
			case err := <-pl.lost: // what it knew before it ended
				return streamLost{err}
			default:
			}
			if answered(pl.err) || errors.Is(pl.err, rtspclient.ErrBye) || errors.Is(pl.err, errLeaves) {
				return streamLost{pl.err}
			}
			return pl.err
		case err := <-pl.lost:
			return streamLost{err}
		case <-pl.link.Leave:
			return errLeaves
		case now := <-tick.C:
			if err := cmp.Or(pl.silent(start, now), pl.quiet(start, now)); err != nil {
				return streamLost{err}
			}
		}
	}
}

// A streamLost is the end of a stream whose server is there: on another edge it says
// nothing of that one's other streams.
type streamLost struct{ error }

func (e streamLost) Unwrap() error { return e.error }

// delivers reports whether media has come for at least d since start.
func (pl *pull) delivers(start time.Time, d time.Duration) bool {
	for i := range pl.delivered {
		if at := pl.delivered[i].Load(); at.Sub(start) >= d {
			return true
		}
	}
	return false
}

// silent looks for a source that delivers nothing on any track, or for twice as
// long nothing on one that has delivered.
func (pl *pull) silent(start, now time.Time) error {
	last := start
	for i := range pl.delivered {
		at := pl.delivered[i].Load()
		if at.IsZero() {
			continue // some tracks are silent by nature: metadata, back channels
		}
		if at.After(last) {
			last = at
		}
		m := pl.sdp.Media[i]
		if now.Sub(at) > 2*pl.silence && (m.Type == "video" || m.Type == "audio") {
			return fmt.Errorf("track %d for %v: %w", i, now.Sub(at).Round(time.Second), errSilent)
		}
	}
	if now.Sub(last) > pl.silence {
		return fmt.Errorf("for %v: %w", now.Sub(last).Round(time.Second), errSilent)
	}
	return nil
}

// refused says whether the answer to a sign of life is a reason to leave.
func (pl *pull) refused(s *rtspclient.StatusError) error {
	switch s.Code {
	case 503:
		if pl.another() {
			return fmt.Errorf("%w: %w", s, errLeaves)
		}
	case 401, 454:
		return s
	}
	return nil
}

// told sees what an origin asks of its own accord. Where it wants to send us is its
// affair (RFC 2326 §10.10): we know who else has the stream.
func (pl *pull) told(method string) {
	if method == "REDIRECT" && pl.flow.Load() != nil && pl.another() {
		pl.giveUp(fmt.Errorf("REDIRECT: %w", errLeaves))
	}
}

func (pl *pull) giveUp(err error) {
	select {
	case pl.lost <- err:
	default:
	}
}
