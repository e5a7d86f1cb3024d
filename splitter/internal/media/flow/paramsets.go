package flow

import (
	"encoding/binary"
	"math"
	"slices"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
)

// parameterSets tracks the SPS, PPS and VPS of the primary video track. Viewers know the sets in their SDP, but a
// replacement source may have others, and may send them only in its own SDP or only once in band. The flow then inserts
// them before every keyframe that lacks them (RFC 6184 §8.4, RFC 7798 §7.1).
type parameterSets struct {
	announced [][]byte // in the viewers' SDP
	current   [][]byte // of the current source
	differ    bool     // current has differed from announced at some time
	changed   bool     // current has changed since the last declareReordering
}

// setSourceSDP takes the payload types and parameter sets of a new source from its SDP. Once the sets have differed
// from the first source's, they are always sent in band.
func (f *Flow) setSourceSDP(s *sdp.Session) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.setTracks(s)
	if j := slices.Index(f.sourceTracks, f.video.track); j >= 0 && f.video.track >= 0 {
		f.video.sets.set(rtp.ParseParameterSets(s.Media[j].Fmtp))
	}
}

// A payloadTypeSet has a bit for each RTP payload type.
type payloadTypeSet [2]uint64

var allPayloadTypes = payloadTypeSet{math.MaxUint64, math.MaxUint64}

func (s *payloadTypeSet) has(n uint8) bool { return s[n/64]>>(n%64)&1 != 0 }

// omittedTypes returns the source's payload types that have no counterpart in the viewers' SDP.
func omittedTypes(m *sdp.Media, types *sdp.PayloadTypeMap) (omitted payloadTypeSet) {
	for n := range uint8(128) {
		isKept := m.CarriesMedia(n)
		if types != nil && isKept {
			_, isKept = types.Lookup(n)
		}
		if !isKept {
			omitted[n/64] |= 1 << (n % 64)
		}
	}
	return omitted
}

// learn picks up in-band parameter sets. Some sources leave them out of the SDP, and some send them only once.
func (s *parameterSets) learn(codec rtp.Codec, payload []byte) {
	sets := codec.UpdateParameterSets(s.current, payload)
	if len(sets) != len(s.current) || len(sets) > 0 && &sets[0] != &s.current[0] {
		s.set(sets)
	}
}

// set replaces the current parameter sets, and records whether they differ from those in the viewers' SDP.
func (s *parameterSets) set(sets [][]byte) {
	s.current, s.changed = sets, true
	s.differ = s.differ || !slices.EqualFunc(sets, s.announced, slices.Equal[[]byte])
}

// insertParameterSets stores the parameter sets before a keyframe that lacks them. They take sequence numbers of their
// own, which shifts those of all later packets.
func (f *Flow) insertParameterSets(pkt []byte, now time.Time) {
	sets, unit := &f.video.sets, &f.video.frame.unit
	if !sets.differ || len(sets.current) == 0 || unit.Sets {
		return
	}
	unit.Sets = true
	n := uint16(len(sets.current))
	if t := f.tracks[f.video.track]; t.started {
		t.num.Insert(n)
	}
	for i, set := range sets.current {
		b := append(make([]byte, 0, rtp.HeaderLen+len(set)), pkt[:rtp.HeaderLen]...)
		b[0], b[1] = 0x80, b[1]&0x7f
		binary.BigEndian.PutUint16(b[2:], rtp.Seq(pkt)-n+uint16(i))
		f.store(f.video.track, append(b, set...), true, now)
	}
}
