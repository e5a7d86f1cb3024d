package passthrough

import (
	"slices"
	"time"

	"weir/proxy/format/rtp"
)

// keyframeTimeout limits the wait for a keyframe from a new origin. After it, all packets pass.
const keyframeTimeout = 10 * time.Second

// A keyframeGate drops video after a failover until the first keyframe, and supplies missing parameter sets. Tracks
// other than the primary video use the zero value, which passes every packet once reset has been called.
type keyframeGate struct {
	codec     rtp.Codec
	enabled   bool                  // true for the session's primary video track
	open      bool                  // packets are passing
	closedAt  time.Time             // start of the wait for a keyframe
	paramSets [][]byte              // from the current SDP; nil while they have always matched the viewer's
	unit      rtp.AccessUnitTracker // the access unit being received
	prelude   rtp.FramePrefixBuffer // packets held back because they may precede a keyframe
}

// reset makes the gate drop video packets until the next keyframe.
func (g *keyframeGate) reset(now time.Time) {
	g.open, g.closedAt, g.unit = !g.enabled, now, rtp.AccessUnitTracker{}
	g.prelude.Release()
}

// updateParamSets compares the parameter sets in the fmtp attributes of the viewer's SDP and the new origin's SDP. If
// they differ, or differed in an earlier failover, it stores the new origin's sets to be sent in-band.
func (g *keyframeGate) updateParamSets(viewerFmtp, fmtp string) {
	sets := rtp.ParseParameterSets(fmtp)
	if g.paramSets != nil || !slices.EqualFunc(sets, rtp.ParseParameterSets(viewerFmtp), slices.Equal[[]byte]) {
		g.paramSets = sets
	}
}

// filter reports whether pkt may pass and whether it starts a keyframe. It also returns any held packets, which must be
// sent first.
func (g *keyframeGate) filter(pkt []byte, now time.Time) (before [][]byte, key, ok bool) {
	key = g.enabled && (g.codec.IsRandomAccess(rtp.Payload(pkt)) || !g.open && g.codec.IsIntra(rtp.Payload(pkt)))
	if !g.open && !key && now.Sub(g.closedAt) < keyframeTimeout {
		g.prelude.Hold(g.codec, pkt)
		return nil, false, false
	}
	g.open = true
	return g.prelude.Release(), key, true
}

// observe updates the gate's record of the current access unit, such as whether it already has parameter sets. It must
// be called for each packet that is sent to the viewer.
func (g *keyframeGate) observe(pkt []byte) { g.unit.Observe(g.codec, pkt) }

// missingParamSets returns the parameter sets to insert if the current access unit has none, at most once per access
// unit.
func (g *keyframeGate) missingParamSets() [][]byte {
	if g.unit.Sets || len(g.paramSets) == 0 {
		return nil
	}
	g.unit.Sets = true
	return g.paramSets
}
