// Package fmp4 reads fragmented MP4 as live playlists of HLS have it (ISO/IEC 14496-12 §8.8): a header, and segments that go
// with it.
//
//	header  ──► Header: the tracks, as a description has them
//	segment ──► samples, in the order in which they are decoded ──► packets of RTP
//
// It takes the first track of pictures and the first one of sound that a flow can carry: H.264 and H.265; AAC, MPEG audio,
// AC-3 and Opus. It decodes nothing and dials nobody. Segments are read whole.
package bmff

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/Eyevinn/mp4ff/bits"
	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/proxy/sdp"
)

// A Header says what segments have.
type Init struct {
	Tracks []*Track // pictures first; one at least
}

// errBroken is for what cannot be read.
var errBroken = errors.New("the MP4 is damaged")

// surprised makes an error of what nobody has thought of: a segment may say anything.
func surprised(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("%w: %v", errBroken, p)
	}
}

// each calls for the boxes of b, one after the other, with the place and the size of their headers.
func each(b []byte, do func(kind string, at, head int, whole []byte) error) error {
	for at := 0; at < len(b); {
		rest := b[at:]
		if len(rest) < 8 {
			return errBroken
		}
		head, size := 8, uint64(binary.BigEndian.Uint32(rest))
		switch {
		case size == 0:
			size = uint64(len(rest))
		case size == 1 && len(rest) >= 16:
			head, size = 16, binary.BigEndian.Uint64(rest[8:])
		}
		if size < uint64(head) || size > uint64(len(rest)) {
			return errBroken
		}
		if err := do(string(rest[4:8]), at, head, rest[:size]); err != nil {
			return err
		}
		at += int(size)
	}
	return nil
}

func decode[B box.Box](b []byte, at int) (x B, err error) {
	decoded, err := box.DecodeBoxSR(uint64(at), bits.NewFixedSliceReader(b))
	x, ok := decoded.(B)
	if err == nil && !ok {
		err = errBroken
	}
	return x, err
}

// Read reads a header.
func ReadInit(b []byte) (h *Init, err error) {
	defer surprised(&err)
	var moov *box.MoovBox
	err = each(b, func(kind string, at, _ int, whole []byte) (err error) {
		if kind == "moov" {
			moov, err = decode[*box.MoovBox](whole, at)
		}
		return err
	})
	if err == nil && moov == nil {
		err = errors.New("the MP4 has no header")
	}
	if err != nil {
		return nil, err
	}
	return choose(moov)
}

// choose takes the first track of pictures and the first one of sound that are of use.
func choose(moov *box.MoovBox) (*Init, error) {
	h, others := &Init{}, []string(nil)
	for _, kind := range []string{"vide", "soun"} {
		for _, t := range moov.Traks {
			if t.Tkhd == nil || t.Mdia == nil || t.Mdia.Hdlr == nil || t.Mdia.Hdlr.HandlerType != kind || t.Mdia.Mdhd == nil || t.Mdia.Mdhd.Timescale == 0 ||
				t.Mdia.Minf == nil || t.Mdia.Minf.Stbl == nil || t.Mdia.Minf.Stbl.Stsd == nil || len(t.Mdia.Minf.Stbl.Stsd.Children) == 0 {
				continue
			}
			entry := t.Mdia.Minf.Stbl.Stsd.Children[0]
			track, err := trackOf(entry)
			if err != nil {
				return nil, err
			}
			if track == nil {
				others = append(others, entry.Type())
				continue
			}
			track.id, track.scale = t.Tkhd.TrackID, int64(t.Mdia.Mdhd.Timescale)
			track.later, track.extra = later(moov, t), extra(moov, track.id)
			h.Tracks = append(h.Tracks, track)
			break
		}
	}
	if len(h.Tracks) == 0 {
		return nil, fmt.Errorf("the MP4 has no track that can be played: it has %q", others)
	}
	return h, nil
}

// later is how much later than its samples say a track is shown, in its ticks, by its edit list.
func later(moov *box.MoovBox, t *box.TrakBox) (ticks int64) {
	if t.Edts == nil || len(t.Edts.Elst) == 0 || moov.Mvhd == nil || moov.Mvhd.Timescale == 0 {
		return 0
	}
	for _, e := range t.Edts.Elst[0].Entries {
		if e.MediaTime >= 0 {
			return ticks - e.MediaTime
		}
		ticks += int64(float64(e.SegmentDuration) * float64(t.Mdia.Mdhd.Timescale) / float64(moov.Mvhd.Timescale))
	}
	return 0
}

// extra is what fragments of a track need not say.
func extra(moov *box.MoovBox, track uint32) *box.TrexBox {
	if moov.Mvex != nil {
		for _, x := range moov.Mvex.Trexs {
			if x.TrackID == track {
				return x
			}
		}
	}
	return &box.TrexBox{TrackID: track}
}

// Describe makes a description of tracks, which may be of several headers.
func Describe(tracks []*Track) (*sdp.Session, error) {
	text := "v=0\r\no=- 0 0 IN IP4 0.0.0.0\r\ns=-\r\nt=0 0\r\n"
	for i, t := range tracks {
		text += fmt.Sprintf("m=%s 0 RTP/AVP %d\r\na=rtpmap:%d %s\r\n", t.Type, payloadType(i), payloadType(i), t.About)
		if t.Fmtp != "" {
			text += fmt.Sprintf("a=fmtp:%d %s\r\n", payloadType(i), t.Fmtp)
		}
	}
	return sdp.Parse([]byte(text))
}
