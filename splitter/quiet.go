package splitter

import (
	"errors"
	"fmt"
	"time"

	"weir/proxy"
)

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

// errLeaves is why a source is left that is about to go.
var errLeaves = errors.New("it wants its sessions to go elsewhere")

// errSilent is wrapped where a source has sent nothing for as long as it may.
var errSilent = errors.New("it sends nothing")

// quiet says why a source that has played since start is to be left for another one, nil
// if it is not.
func (pl *pull) quiet(start, now time.Time) error {
	if _, plays := pl.pulse.ActiveFor(); !plays {
		if d := now.Sub(start); pl.urgent && d > quickly && pl.another() {
			return fmt.Errorf("silent for %v since PLAY: %w", d.Round(time.Millisecond), errQuiet)
		}
		return nil
	}
	d, limit, gone := pl.pulse.Silence(now)
	if pl.fromEdge() {
		limit, gone = max(limit, quietEdge), max(limit, quietEdge)
	}
	if d <= limit && (d <= gone || !proxy.OriginsOf(pl.upstream).Gone(pl.link.Origin)) || !pl.another() {
		return nil
	}
	pl.pulse.TolerateGap(d)
	return fmt.Errorf("silent for %v: %w", d.Round(time.Millisecond), errQuiet)
}

// another reports whether there is another source than some origins, or edges.
func (p *puller) another(than ...string) bool {
	return proxy.OriginsOf(p.upstream).Others(p.path, than...)
}
