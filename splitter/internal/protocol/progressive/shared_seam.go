package progressive

import (
	"bytes"
	"context"

	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/output/remux"
)

// A seam continues a proxied response from a feed, without a lost or repeated frame. Only attach may run concurrently
// with cut.
type seam interface {
	// cut returns the size of the packet or tag at the start of b, or 0 if it is incomplete. An anchor is a unit that
	// seek can recognize. ok is false if a feed would not carry the unit.
	cut(b []byte) (size int, isAnchor, ok bool)
	// isJoinable reports whether the units so far show that viewers can start in midstream.
	isJoinable() bool
	// attach starts to follow the feed's output.
	attach(ctx context.Context, f *live.Feed) (detach func(), err error)
	// seek waits for the anchor in that output, and reports whether it has come.
	seek(ctx context.Context, anchor []byte) bool
	// stream writes what follows the anchor.
	stream(ctx context.Context, to *httpViewer) error
	// handler returns the handler for new viewers.
	handler(*server) feedHandler
}

// newSeam returns the seam for a body with the given first byte, or nil.
func newSeam(first byte) seam {
	switch first {
	case tsrtp.SyncByte:
		return new(tsSeam)
	case 'F':
		return &flvSeam{last: map[flv.TagType]uint32{}}
	}
	return nil
}

// A tsSeam is the seam of MPEG-TS. Its anchors are the starts of PES packets, which differ in their PTS.
type tsSeam struct {
	anchors    int
	repeatsPAT bool // SRS sends its tables only at the start of a response

	packager *mpegts.Packager
	burst    *mpegts.PacketBurst
	rest     []byte // of burst, after the anchor
}

func (*tsSeam) handler(s *server) feedHandler { return s.serveTS }

// startAnchors is how many PES packets count as the start, during which an origin may still add a track to its tables.
const startAnchors = 20

func (s *tsSeam) isJoinable() bool { return s.repeatsPAT }

func (s *tsSeam) cut(b []byte) (size int, isAnchor, ok bool) {
	if len(b) < tsrtp.PacketSize {
		return 0, false, true
	}
	p := b[:tsrtp.PacketSize]
	isAnchor = codec.TSStartsUnit(p) && bytes.HasPrefix(codec.TSPayload(p), []byte{0, 0, 1})
	if isAnchor {
		s.anchors++
	} else if tsrtp.PID(p) == 0 && s.anchors > startAnchors {
		s.repeatsPAT = true
	}
	return len(p), isAnchor, p[0] == tsrtp.SyncByte
}

func (s *tsSeam) attach(ctx context.Context, f *live.Feed) (func(), error) {
	share, first, err := remux.Open(ctx, remux.TS.Of(f), (*mpegts.Packager).Start)
	s.packager, s.burst = share.Packager, first
	return share.Leave, err
}

func (s *tsSeam) seek(ctx context.Context, anchor []byte) bool {
	for b := s.burst; b != nil; b = b.Next(ctx) {
		for rest := b.Bytes; len(rest) > 0; rest = rest[tsrtp.PacketSize:] {
			p := rest[:tsrtp.PacketSize]
			if tsrtp.PID(p) == tsrtp.PID(anchor) && bytes.Equal(codec.TSPayload(p), codec.TSPayload(anchor)) {
				s.burst, s.rest = b, rest[len(p):]
				return true
			}
		}
	}
	return false
}

func (s *tsSeam) stream(ctx context.Context, to *httpViewer) error {
	if err := to.write(ctx, s.rest); err != nil {
		return err
	}
	next := s.burst.Next(ctx)
	s.burst = nil // it keeps later bursts alive
	return to.streamTS(ctx, s.packager, next)
}

// An flvSeam is the seam of FLV. Its anchors are keyframes, or audio frames if there is no video. The feed has a
// timeline of its own, so the viewer gets its tags with the origin's times.
type flvSeam struct {
	hasHeader bool
	last      map[flv.TagType]uint32 // by track: the time of the last proxied tag

	packager *flv.Packager
	burst    *flv.Burst
	offset   uint32 // from the feed's times to the viewer's
}

const (
	flvHeaderSize = 13 // with the first PreviousTagSize
	// anchorSize limits how much of the second half of two frames is compared. The feed may leave out a delimiter or
	// parameter sets at the start.
	anchorSize = 1 << 10
	// flvRounding is by how many milliseconds the two times of one frame may differ.
	flvRounding = 5
)

func (*flvSeam) handler(s *server) feedHandler { return s.serveFLV }

func (*flvSeam) isJoinable() bool { return true }

func (s *flvSeam) cut(b []byte) (size int, isAnchor, ok bool) {
	if !s.hasHeader && len(b) >= flvHeaderSize {
		s.hasHeader = true
		return flvHeaderSize, false, bytes.HasPrefix(b, []byte("FLV\x01"))
	}
	tag, size := flv.CutTag(b)
	if size == 0 {
		return 0, false, len(b) <= maxUnitSize
	}
	if tag.Type == flv.Data {
		return size, false, tag.SurvivesRemux()
	}
	s.last[tag.Type] = tag.Time
	_, hasVideo := s.last[flv.Video]
	isKey := tag.Type == flv.Video && tag.IsKey()
	return size, tag.HasFrame() && (isKey || !hasVideo), tag.SurvivesRemux()
}

func (s *flvSeam) attach(ctx context.Context, f *live.Feed) (func(), error) {
	output, _ := remux.FLV.In(f, string(live.AudioOriginal))
	share, first, err := remux.Open(ctx, output, (*flv.Packager).Start)
	s.packager, s.burst = share.Packager, first
	return share.Leave, err
}

func (s *flvSeam) seek(ctx context.Context, anchor []byte) bool {
	if len(s.packager.Tracks()) != len(s.last) {
		return false
	}
	want, _ := flv.CutTag(anchor)
	end := want.Body[len(want.Body)-min(anchorSize, len(want.Body)/2):]
	for b := s.burst; b != nil; b = b.Next(ctx) {
		for tag := range flv.Tags(b.Bytes) {
			if tag.Type == want.Type && bytes.HasSuffix(tag.Body, end) {
				s.burst, s.offset = b, want.Time-tag.Time
				return true
			}
		}
	}
	return false
}

func (s *flvSeam) stream(ctx context.Context, to *httpViewer) error {
	first, config := s.burst, s.burst.Config
	s.burst = nil // it keeps later bursts alive
	var buf []byte
	return streamChunks(ctx, to, s.packager, first, func(b *flv.Burst) error {
		buf = buf[:0]
		for _, tag := range b.ConfigTags(config) {
			tag.Time += s.offset
			buf = tag.Append(buf)
		}
		config = b.Config
		for tag := range flv.Tags(b.Bytes) {
			tag.Time += s.offset
			if last, ok := s.last[tag.Type]; !ok || int32(tag.Time-last) > flvRounding {
				delete(s.last, tag.Type)
				buf = tag.Append(buf)
			}
		}
		b.Release()
		return to.write(ctx, buf)
	})
}
