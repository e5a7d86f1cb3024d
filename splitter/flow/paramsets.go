package flow

import (
	"encoding/binary"
	"slices"
	"time"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
)

// parameterSets tell a decoder what pictures are like. Viewers know those of the
// description that they got; a source that takes another's place may have others,
// and may say so in its description only, or once in band. Then they go out in band before each key
// frame that does not bring them (RFC 6184 §8.4, RFC 7798 §7.1).
type parameterSets struct {
	announced [][]byte // that viewers know from the description
	current   [][]byte // of the present source
	differ    bool     // or have ever done so
}

// described tells what the source that comes next says of itself. Once it has said
// something else than the first one, viewers are told in band for good.
func (f *Flow) setSourceSDP(s *sdp.Session) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, t := range f.tracks[:min(len(f.tracks), len(s.Media))] {
		t.types = sdp.MapPayloadTypes(&f.media[i], &s.Media[i])
		t.accepted = acceptedTypes(&s.Media[i], t.types)
	}
	if f.video.track < 0 || f.video.track >= len(s.Media) {
		return
	}
	f.video.sets.set(rtp.ParseParameterSets(s.Media[f.video.track].Fmtp))
}

// takes are the payload types of a source that viewers can make something of.
func acceptedTypes(m *sdp.Media, types *sdp.PayloadTypeMap) *[128]bool {
	var all [128]bool
	for n := range all {
		all[n] = m.CarriesMedia(uint8(n))
		if types != nil && all[n] {
			_, all[n] = types.Lookup(uint8(n))
		}
	}
	return &all
}

// learn looks for parameter sets among the media: some sources say there what they do not say in the
// description, and some say it once.
func (s *parameterSets) learn(codec rtp.Codec, payload []byte) {
	sets := codec.UpdateParameterSets(s.current, payload)
	if len(sets) != len(s.current) || len(sets) > 0 && &sets[0] != &s.current[0] {
		s.set(sets)
	}
}

// are tells which the present source has, and finds out whether viewers know them.
func (s *parameterSets) set(sets [][]byte) {
	s.current = sets
	s.differ = s.differ || !slices.EqualFunc(sets, s.announced, slices.Equal[[]byte])
}

// prepend sends the parameter sets before a key frame that comes without. They
// take numbers of their own, so what follows moves on by as many.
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
