package relay

import (
	"slices"
	"time"

	"weir/proxy/rtp"
)

// gateLimit is how long another origin's pictures wait for one that can be
// decoded. After that anything goes.
const keyframeTimeout = 10 * time.Second

// pictures are what a seam knows of a track of them: they go on where a decoder can begin, with
// their parameter sets. Of other tracks the zero value lets everything pass once it is reset.
type keyframeGate struct {
	codec     rtp.Codec
	enabled   bool                  // they wait for one that can be decoded
	open      bool                  // the gate
	closedAt  time.Time             // when it was closed
	paramSets [][]byte              // what the origin's description says, once one has said what the viewer does not know
	unit      rtp.AccessUnitTracker // being received
	prelude   rtp.FramePrefixBuffer // what came before a picture that is not known yet
}

// reset waits for the first picture of another source.
func (g *keyframeGate) reset(now time.Time) {
	g.open, g.closedAt, g.unit = !g.enabled, now, rtp.AccessUnitTracker{}
	g.prelude.Release()
}

// described tells what the next origin says of the pictures. Once one has said
// another thing than the viewer was told, he is told in band for good.
func (g *keyframeGate) updateParamSets(told, fmtp string) {
	sets := rtp.ParseParameterSets(fmtp)
	if g.paramSets != nil || !slices.EqualFunc(sets, rtp.ParseParameterSets(told), slices.Equal[[]byte]) {
		g.paramSets = sets
	}
}

// pass reports whether a packet may go, and whether a decoder can begin with it. What was held
// back goes before.
func (g *keyframeGate) filter(pkt []byte, now time.Time) (before [][]byte, key, ok bool) {
	key = g.enabled && g.codec.IsRandomAccess(rtp.Payload(pkt))
	if !g.open && !key && now.Sub(g.closedAt) < keyframeTimeout {
		g.prelude.Hold(g.codec, pkt)
		return nil, false, false
	}
	g.open = true
	return g.prelude.Release(), key, true
}

// follow takes each packet that goes to the viewer.
func (g *keyframeGate) observe(pkt []byte) { g.unit.Observe(g.codec, pkt) }

// lacking returns the parameter sets that the picture in hand comes without, once.
func (g *keyframeGate) missingParamSets() [][]byte {
	if g.unit.Sets || len(g.paramSets) == 0 {
		return nil
	}
	g.unit.Sets = true
	return g.paramSets
}
