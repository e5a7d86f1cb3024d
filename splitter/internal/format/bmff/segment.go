package bmff

import (
	"cmp"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/proxy/rtp"
)

// A Sample is a picture or a frame of sound. Its times are since the zero of the encoder's clock, which all tracks share.
type Sample struct {
	Track                 int // its place in Header.Tracks
	Decoded, Shown, Lasts time.Duration
	Data                  []byte // of the segment
}

// maxSamples is more than any segment has. Each takes memory, and a few bytes can claim a thousand of them.
const maxSamples = 1 << 17

// claimed counts the samples that a fragment says it has.
func claimed(boxes []byte) (n int) {
	each(boxes, func(kind string, _, head int, whole []byte) error { //nolint:errcheck // who decodes it finds what is damaged
		switch body := whole[head:]; {
		case kind == "moof" || kind == "traf":
			n += claimed(body)
		case kind == "trun" && len(body) >= 8:
			n += int(binary.BigEndian.Uint32(body[4:]))
		}
		return nil
	})
	return n
}

// Samples are those of a segment, in the order in which they are decoded.
func (h *Init) Samples(segment []byte) (all []Sample, err error) {
	defer surprised(&err)
	var moof *box.MoofBox
	count := 0
	err = each(segment, func(kind string, at, head int, whole []byte) (err error) {
		switch kind {
		case "moof":
			if count += claimed(whole); count > maxSamples {
				return errBroken
			}
			moof, err = decode[*box.MoofBox](whole, at)
		case "mdat":
			if moof == nil {
				return errors.New("the MP4 is not fragmented")
			}
			f := &box.Fragment{Moof: moof, Mdat: &box.MdatBox{StartPos: uint64(at), Data: whole[head:], LargeSize: head > 8}}
			all, err = h.add(all, f)
		}
		return err
	})
	slices.SortStableFunc(all, func(a, b Sample) int { return cmp.Compare(a.Decoded, b.Decoded) })
	return all, err
}

// add adds the samples of a fragment.
func (h *Init) add(all []Sample, f *box.Fragment) ([]Sample, error) {
	for i, t := range h.Tracks {
		samples, err := f.GetFullSamples(t.extra)
		if err != nil {
			return all, err
		}
		for _, s := range samples {
			at := int64(s.DecodeTime) + t.later
			all = append(all, Sample{i, rtp.Span(at, t.scale), rtp.Span(at+int64(s.CompositionTimeOffset), t.scale), rtp.Span(int64(s.Dur), t.scale), s.Data})
		}
	}
	return all, nil
}
