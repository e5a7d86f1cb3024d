package mpegts

import (
	"bytes"
	"cmp"
	"slices"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media/codec"
)

// A videoFrame is an access unit, or the two of a field pair. It is valid only during the call that receives it.
type videoFrame struct {
	units     [][]byte  // NAL units
	times     pesHeader // interpolated if the frame had none
	next      pesHeader // of the PES packet in which the next frame starts, if that is known
	isKey     bool      // a decoder can start here
	isSkipped bool      // it refers to frames that were lost
}

// A frameSplitter cuts an H.264 or H.265 byte stream into frames. A frame ends where the first slice of the next one
// shows it to, because PES packets need not be aligned with frames, whatever their headers say.
type frameSplitter struct {
	codec   rtp.Codec
	maxSize int // of a frame, in bytes; a larger one counts as lost
	emit    func(*videoFrame)

	buf     []byte
	scanned int        // bytes of buf that have been searched for start codes
	nals    []int      // offsets in buf of the start codes from the current frame on
	starts  []pesStart // the PES packets that overlap them
	isEager bool       // the current PES packet has had no slice yet, so each write may end a frame

	slice      sliceHeader // the current frame's first
	firstSlice int         // its offset in buf
	afterSlice int         // index in nals after the last slice; 0 if the frame has none yet
	isPaired   bool        // the frame has its second field

	spansPES bool // frames have been seen to continue in another PES packet
	isSynced bool // a frame has ended since the start or the last loss

	parser   sliceParser
	clock    timestampInterpolator
	recovery undecodableFrameTracker
	frame    videoFrame
}

// A pesStart is the position of a PES packet's payload in frameSplitter.buf. A frame that uses it clears hasPTS.
type pesStart struct {
	offset int
	pesHeader
}

const (
	maxUnscanned = 64 << 10 // bytes; so that an unending PES packet yields frames too
	maxPESStarts = 64       // of one frame; only the first and the last ones matter
)

// startPES notes that a PES packet starts with the next write. payload holds its first bytes.
func (s *frameSplitter) startPES(h pesHeader, payload []byte) {
	s.scan(false)
	if len(s.starts) == maxPESStarts {
		s.starts = slices.Delete(s.starts, maxPESStarts/2, maxPESStarts/2+1)
	}
	s.starts, s.isEager = append(s.starts, pesStart{len(s.buf), h}), true
	s.spansPES = s.spansPES || !h.hasPTS || len(payload) > 1 && payload[0]|payload[1] != 0
}

// write appends bytes of the stream.
func (s *frameSplitter) write(b []byte) {
	if s.buf = append(s.buf, b...); s.isEager || len(s.buf)-s.scanned > maxUnscanned {
		s.scan(false)
	}
	if len(s.buf) > s.maxSize {
		s.interrupt(true)
	}
}

// flush emits the last frame, at the end of the stream.
func (s *frameSplitter) flush() {
	if s.scan(true); s.afterSlice > 0 {
		s.endFrame(len(s.nals))
	}
	s.reset()
}

// interrupt handles a loss after the bytes written so far. If isCut is true, the last frame lacks its end.
func (s *frameSplitter) interrupt(isCut bool) {
	if isCut {
		s.scan(false)
		s.reset()
	} else {
		s.flush()
	}
	s.isSynced, s.clock.isSet, s.recovery.needsKey = false, false, true
}

func (s *frameSplitter) reset() {
	s.buf, s.nals, s.starts, s.scanned, s.afterSlice = s.buf[:0], s.nals[:0], s.starts[:0], 0, 0
	s.isEager = false
}

// scan finds the NAL units that have begun since the last call, and emits the frames that they end. Unless isFinal is
// true, it stops at a slice whose header is incomplete.
func (s *frameSplitter) scan(isFinal bool) {
	defer s.compact()
	for {
		i := bytes.Index(s.buf[s.scanned:], startCode)
		if i < 0 {
			s.scanned = max(s.scanned, len(s.buf)-len(startCode)+1)
			return
		}
		s.scanned += i
		at, nal := s.scanned, s.buf[s.scanned+len(startCode):]
		if len(nal) == 0 {
			if isFinal {
				s.buf = s.buf[:at]
			}
			return
		}
		if n := len(s.nals); n > 0 {
			s.parser.learn(s.codec, s.buf[s.nals[n-1]+len(startCode):at])
		}
		isSlice, h := codec.IsSlice(s.codec, nal), sliceHeader{}
		if isSlice {
			var isComplete bool
			if h, isComplete = s.parser.parse(s.codec, nal); !isComplete && !isFinal {
				return
			}
		}
		s.nals, s.scanned = append(s.nals, at), at+len(startCode)
		if isSlice {
			s.addSlice(h, at)
		}
	}
}

// compact drops the bytes before the current frame.
func (s *frameSplitter) compact() {
	n := s.scanned
	if len(s.nals) > 0 {
		n = s.nals[0]
	}
	if n == 0 {
		return
	}
	s.buf, s.scanned, s.firstSlice = s.buf[:copy(s.buf, s.buf[n:])], s.scanned-n, s.firstSlice-n
	for i := range s.nals {
		s.nals[i] -= n
	}
	for i := range s.starts {
		s.starts[i].offset -= n
	}
}

// addSlice handles the newest NAL unit, which is a slice at the given offset.
func (s *frameSplitter) addSlice(h sliceHeader, at int) {
	switch {
	case s.afterSlice == 0:
	case h.isFirst && !s.isPaired && h.isSecondFieldOf(s.slice):
		s.isPaired = true
	case h.isFirst, !s.slice.isFirst && s.hasPTSAt(s.nals[s.nextFrame()]): // some sources have no first macroblock
		s.endFrame(s.nextFrame())
	case s.isEager:
		s.spansPES = s.spansPES || s.hasPTSAt(at)
	}
	if s.afterSlice == 0 {
		s.slice, s.firstSlice, s.isPaired = h, at, false
	}
	s.afterSlice, s.isEager = len(s.nals), s.isEager && at < s.starts[len(s.starts)-1].offset
}

// hasPTSAt reports whether a PES packet with a PTS begins with the start code at an offset.
func (s *frameSplitter) hasPTSAt(at int) bool {
	return slices.ContainsFunc(s.starts, func(p pesStart) bool {
		return p.hasPTS && (p.offset == at || p.offset == at-1)
	})
}

func (s *frameSplitter) isDelimiterAt(at int) bool {
	return codec.IsDelimiter(s.codec, s.buf[at+len(startCode):])
}

// nextFrame returns the index in nals at which the frame of the newest slice begins (H.264 §7.4.1.2.3, H.265
// §7.4.2.4.4). Some muxers put SEI after the slices; it stays there if a delimiter or a PES packet follows it.
func (s *frameSplitter) nextFrame() int {
	nal := func(i int) []byte { return s.buf[s.nals[i]+len(startCode):] }
	first, last := s.afterSlice, len(s.nals)-1
	for first < last && !startsAccessUnit(s.codec, nal(first)) {
		first++
	}
	i := first
	for i < last && isPrefixSEI(s.codec, nal(i)) {
		i++
	}
	if s.isDelimiterAt(s.nals[i]) || !s.spansPES && s.hasPTSAt(s.nals[i]) && !s.hasPTSAt(s.nals[first]) {
		return i
	}
	return first
}

// endFrame emits the frame that consists of the first n NAL units.
func (s *frameSplitter) endFrame(n int) {
	f := &s.frame
	*f = videoFrame{units: f.units[:0]}
	hasSets, end := false, len(s.buf)
	for i, at := range s.nals[:n] {
		if end = len(s.buf); i+1 < len(s.nals) {
			end = s.nals[i+1]
		}
		if unit := bytes.TrimRight(s.buf[at+len(startCode):end], "\x00"); len(unit) >= 2 {
			f.units = append(f.units, unit)
			f.isKey = f.isKey || at <= s.firstSlice && s.codec.IsRandomAccess(unit)
			hasSets = hasSets || at < s.firstSlice && s.codec.HasParameterSets(unit)
		}
	}
	f.isKey = f.isKey || hasSets && s.slice.isIntra
	isWhole := s.slice.isFirst || s.isSynced || !s.recovery.needsKey
	f.times, f.next = s.takeTimes(end)
	s.nals, s.afterSlice, s.isSynced = s.nals[:copy(s.nals, s.nals[n:])], 0, true
	if s.clock.stamp(&f.times, s.slice, &s.parser) && isWhole && len(f.units) > 0 {
		f.isSkipped = s.recovery.skips(f, s.slice)
		s.emit(f)
	}
}

// takeTimes returns the timestamps of the frame that ends at an offset, and those of the next. A PES packet's
// timestamps belong to the first frame that starts in it (§2.4.3.7). Some muxers send the parameter sets in a PES
// packet of their own, so the last one up to the first slice counts, unless the next frame is the first to start in it.
func (s *frameSplitter) takeTimes(end int) (own, next pesHeader) {
	last := len(s.starts) - 1 // the packet in which the next frame starts
	for last > 0 && s.starts[last].offset > end {
		last--
	}
	if last > 0 && s.starts[last].offset == end && s.buf[end-1] == 0 {
		last-- // a four-byte start code begins in the packet before
	}
	hasNext := end < len(s.buf)
	lacksStart := !s.slice.isFirst || hasNext && !s.isSynced && !s.isDelimiterAt(s.nals[0]) && s.isDelimiterAt(end)
	for i, p := range s.starts {
		isNext := i >= last && hasNext && (own.hasPTS || p.offset > s.nals[0] || lacksStart)
		if p.hasPTS && p.offset <= s.firstSlice && !isNext {
			own = p.pesHeader
		}
	}
	s.starts = slices.Delete(s.starts, 0, max(last, 0))
	for i := range s.starts {
		p := &s.starts[i]
		if p.hasPTS = p.hasPTS && !(own.hasPTS && p.pts == own.pts && p.offset < end-1); p.hasPTS && !next.hasPTS {
			next = p.pesHeader
		}
	}
	return own, next
}

// startsAccessUnit reports whether a NAL unit that follows the last slice of a frame belongs to the next frame.
func startsAccessUnit(c rtp.Codec, nal []byte) bool {
	t := codec.NALType(c, nal[0])
	if c == rtp.H265 {
		return t >= 32 && t <= 35 || t == 39 || t >= 41 && t <= 44 || t >= 48 && t <= 55
	}
	return t >= 6 && t <= 9 || t >= 14 && t <= 18
}

func isPrefixSEI(c rtp.Codec, nal []byte) bool {
	t := codec.NALType(c, nal[0])
	return c == rtp.H264 && t == 6 || c == rtp.H265 && t == 39
}

// defaultFrameTicks is the assumed duration of a video frame until the stream shows it, in 90 kHz ticks.
const defaultFrameTicks = 90000 / 25

// A timestampInterpolator interpolates the timestamps of frames that have none. A stream needs one only every 0.7 s
// (§2.7.4).
type timestampInterpolator struct {
	isSet   bool
	stamped pesHeader // of the last frame that had timestamps
	frames  int64     // since that frame
	step    int64     // the frame duration; 0 until it has been measured

	lastPTS, maxPTS int64
	lastOrder       int  // picture order count of the last frame
	reorders        bool // a PTS has differed from its DTS
}

// stamp fills in the timestamps of the next frame if it has none. It reports false if no earlier frame had any.
func (ti *timestampInterpolator) stamp(h *pesHeader, slice sliceHeader, p *sliceParser) bool {
	ti.frames++
	switch {
	case h.hasPTS:
		if d := ptsDiff(h.dts, ti.stamped.dts); ti.isSet && d >= ti.frames && d < maxPTSJump {
			ti.step = d / ti.frames
		}
		if d := ptsDiff(h.pts, ti.maxPTS); !ti.isSet || d > 0 || d < -maxPTSRegression {
			ti.maxPTS = h.pts
		}
		ti.isSet, ti.stamped, ti.frames, ti.reorders = true, *h, 0, ti.reorders || h.pts != h.dts
	case !ti.isSet:
		return false
	default:
		step := cmp.Or(ti.step, p.frameTicks, defaultFrameTicks)
		h.dts, h.pts = ti.stamped.dts+ti.frames*step, ti.maxPTS+step
		if bits := 64 - p.orderBits; ti.reorders && p.orderBits > 0 && !slice.isIDR {
			h.pts = ti.lastPTS + int64(slice.order-ti.lastOrder)<<bits>>bits*step/2 // the count is of fields
		}
		if ptsDiff(h.pts, h.dts) < 0 {
			h.pts = h.dts
		}
		ti.maxPTS += max(0, ptsDiff(h.pts, ti.maxPTS))
	}
	ti.lastPTS, ti.lastOrder = h.pts, slice.order
	return true
}

// An undecodableFrameTracker finds the frames that cannot be decoded because earlier ones were lost.
type undecodableFrameTracker struct {
	needsKey  bool
	inLeading bool // only leading frames have followed the keyframe at which decoding resumed
	hasKey    bool
	keyPTS    int64
}

// skips reports whether a frame is undecodable. A stream without keyframes resumes at any I-frame.
func (t *undecodableFrameTracker) skips(f *videoFrame, slice sliceHeader) bool {
	const keyframeTimeout = 8 * 90000
	since := ptsDiff(f.times.pts, t.keyPTS)
	switch {
	case f.isKey, t.needsKey && slice.isIntra && (!t.hasKey || since > keyframeTimeout):
		*t = undecodableFrameTracker{inLeading: t.needsKey && !slice.isIDR, hasKey: f.isKey, keyPTS: f.times.pts}
		return false
	case since > 0:
		t.inLeading = false
	}
	return t.needsKey || t.inLeading && !slice.isRADL
}
