package pull

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"weir/proxy"
	"weir/splitter/internal/live"
)

// watch returns when the source is lost, with the reason, or when ctx is done.
func (pl *pull) watch(ctx context.Context) error {
	tick := time.NewTicker(min(quietEvery, pl.of.cfg.Timeout/4))
	defer tick.Stop()
	start := time.Now()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-pl.ended:
			if answered(pl.err) || errors.Is(pl.err, live.ErrOriginDraining) {
				return streamLost{pl.err}
			}
			return pl.err
		case <-pl.link.Leave:
			return live.ErrOriginDraining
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
		if now.Sub(at) > 2*pl.of.cfg.Timeout && (m.Type == "video" || m.Type == "audio") {
			return fmt.Errorf("track %d for %v: %w", i, now.Sub(at).Round(time.Second), errSilent)
		}
	}
	if now.Sub(last) > pl.of.cfg.Timeout {
		return fmt.Errorf("for %v: %w", now.Sub(last).Round(time.Second), errSilent)
	}
	return nil
}

// A source that has gone silent is left if there is another one (rtp.Pulse). If there is none, nothing is gained
// by asking the same one again, and it has until -splitter.timeout.
const (
	// quietEdge is the least silence of another edge that counts: it may be about to find another
	// origin by itself.
	quietEdge = 3 * time.Second
	// quietEvery is how often it is looked for.
	quietEvery = 200 * time.Millisecond
	// quickly is how long an origin may take to describe a stream whose viewers wait, if
	// there is another one to be asked, and hastily if that is not the one that was lost
	// just now.
	quickly = 3 * time.Second
	hastily = time.Second
	// hurryTries is how many tries are in such a hurry.
	hurryTries = 4
)

// errQuiet is wrapped where a source is left for its silence, while another is there.
var errQuiet = errors.New("it pauses, and there is another")

// errSilent is wrapped where a source has sent nothing for as long as it may.
var errSilent = errors.New("it sends nothing")

// quiet says why a source that has played since start is to be left for another one, nil
// if it is not.
func (pl *pull) quiet(start, now time.Time) error {
	if _, plays := pl.of.pulse.ActiveFor(); !plays {
		if d := now.Sub(start); pl.urgent && d > quickly && pl.another() {
			return fmt.Errorf("silent for %v since PLAY: %w", d.Round(time.Millisecond), errQuiet)
		}
		return nil
	}
	d, limit, gone := pl.of.pulse.Silence(now)
	if pl.fromEdge() {
		limit, gone = max(limit, quietEdge), max(limit, quietEdge)
	}
	if d <= limit && (d <= gone || !proxy.OriginsOf(pl.of.feed.Upstream).Gone(pl.link.Origin)) || !pl.another() {
		return nil
	}
	pl.of.pulse.TolerateGap(d)
	return fmt.Errorf("silent for %v: %w", d.Round(time.Millisecond), errQuiet)
}
