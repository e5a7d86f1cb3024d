package hls

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media/timeline"
)

// A stream moves to another muxer, usually in another process, in three steps: Seal, WriteTo and Read, and Resume. The
// successor keeps listing the segments under their names, and continues their numbers after a discontinuity. Players
// see an ordinary playlist update. With a Seam, there is no discontinuity, and no frame is repeated.

// Seal completes the open segment and ends the muxer. Unlike Close, it keeps the media: Get still returns files and the
// last playlists, but blocking requests fail with ErrEnded. Seal reports false if there has been no playlist.
func (m *Muxer) Seal() bool {
	if m.opt.IsRecorded && m.ladder == nil && len(m.startup) > 1 { // the broadcast is too short for a live playlist
		last := len(m.startup) - 1
		m.startWith(m.startup, last, last)
		m.publish()
	}
	m.isSealed = true
	if s := m.current.Load(); len(s.segments) < 2 {
		m.Close()
		return false
	} else if s.ended {
		return true
	}
	if i := slices.IndexFunc(m.pending, isIndependent); i >= 0 { // the successor starts with that keyframe
		m.partDuration -= totalDuration(m.pending[i:])
		m.pending = m.pending[:i]
	}
	if len(m.pending) > 0 && m.partDuration > 0 {
		m.closePart()
	}
	m.pending, m.partDuration = nil, 0
	if len(m.open().parts) > 0 {
		m.frameCount = m.expectedFrames
		m.startSegment(&mp4.Fragment{Head: m.open().init, Begins: m.open().start + m.open().duration}, false, false)
	}
	m.publish()
	return true
}

// ID returns the part of the file names that distinguishes them from those of unrelated muxers.
func (m *Muxer) ID() string { return m.id }

// Resume returns a successor of a sealed muxer. Its first fragment must be a keyframe that begins at start or later.
// Options.Terms is ignored.
func (m *Muxer) Resume(o Options) (next *Muxer, start time.Duration) {
	next = New(o)
	next.id, next.muxerState, next.isResuming = m.id, m.muxerState, true
	next.segments, next.splices.Pending = slices.Clone(m.segments), slices.Clone(m.splices.Pending)
	next.cues.cues = slices.Clip(m.cues.cues)
	next.clock.Continue(m.open().start, m.open().dates)
	next.publish()
	last := &m.segments[len(m.segments)-2]
	start = last.start + last.duration
	for i, t := range last.tracks() { // audio may end later than video
		at, length := t.Span()
		start = max(start, rtp.Duration(at+length, last.init.Configs()[i].ClockRate))
	}
	return next, start
}

// maxClockGap returns how much media may be lost in a handover before the DASH timeline gets a gap. Players stall at a
// gap, while a timeline that lags only shortens their buffer until the clock has caught up.
func (o *Options) maxClockGap() time.Duration {
	if o.IsRecorded {
		return 10 * time.Millisecond
	}
	return time.Second
}

// resumeAt starts the open segment of a successor with fragment f. Dates never go back, although f may repeat media.
func (m *Muxer) resumeAt(f *mp4.Fragment) {
	last, open := m.segments[len(m.segments)-2], m.open()
	open.discontinuities, open.initNumber = last.discontinuities+1, last.initNumber+1
	if bytes.Equal(f.Head.Bytes, last.init.Bytes) {
		open.initNumber--
		m.replaceInit(last.init, f.Head)
	}
	open.init, open.start, open.derived = f.Head, f.Begins, &segmentFormatCache{}
	sealed, resumed := open.dates.Zero, m.clock.Estimate()
	m.clock.SkipLoss(m.opt.maxClockGap())
	m.place(open, nil, f)
	if m.opt.Date != nil {
		sealed, resumed = last.date, open.date
		open.date = sealed.Add(max(resumed.Sub(sealed), 0))
	}
	m.splices.resume(resumed.Sub(sealed))
	m.isResuming, m.lastKey = false, f.Begins-m.gops[0]
}

// replaceInit replaces an init segment with an equal one of a new packager.
func (m *Muxer) replaceInit(old, equal *mp4.InitSegment) {
	for i := range m.segments {
		if m.segments[i].init == old {
			m.segments[i].init = equal
		}
	}
}

// A sealed muxer is encoded as the length of a wireMuxer in four bytes, that wireMuxer in JSON, the bytes of all parts,
// and then their further audio. The other muxers of its ladder follow. Processes of different versions exchange it, so
// fields may only be added.
type (
	wireMuxer struct {
		ID                            string
		Continuity                    string
		Listed, Parts                 int
		FramesPerPart, ExpectedFrames int
		GOPs                          [2]time.Duration
		Peak, Average                 int64 // only older versions read Average
		FrameRate                     float64
		Inits                         map[int]*mp4.InitSegment
		Segments                      []wireSegment // the last one is open, and has no parts
		Programs                      []*mp4.Program
		Cues                          []mp4.Event
		Splices                       spliceState
		Name                          string // in its ladder
		Followers                     int
	}
	wireSegment struct {
		Number, Discontinuities int64
		Init, KeySize           int
		IsRefresh               bool
		Start                   time.Duration
		Zero, Date              time.Time
		Parts                   []wirePart
		Program                 int // counted from 1; 0 for none
		IsGap                   bool
		Stretch, Overlap        time.Duration   `json:",omitempty"`
		Knots                   []timeline.Knot `json:",omitempty"`
	}
	wirePart struct {
		Number, Size int
		Duration     time.Duration
		Key, Filler  bool
		Audio        []int       `json:",omitempty"` // sizes
		Tags         []mp4.Event `json:",omitempty"`
	}
)

// maxWireMuxer limits the JSON of a wireMuxer, in bytes. A window of an hour takes about 1.5 MiB.
const maxWireMuxer = 32 << 20

// WriteTo encodes a sealed muxer for Read, with all of its ladder.
func (m *Muxer) WriteTo(w io.Writer) (total int64, err error) {
	all := m.withLadder()
	for i := 0; i < len(all) && err == nil; i++ {
		var n int64
		n, err = all[i].write(w, len(all)-1-i)
		total += n
	}
	return total, err
}

// withLadder returns the muxers of m's ladder, or else m.
func (m *Muxer) withLadder() []*Muxer {
	if m.ladder != nil {
		return m.ladder.Members()
	}
	return []*Muxer{m}
}

func (m *Muxer) write(w io.Writer, followers int) (int64, error) {
	head := wireMuxer{
		ID: m.id, Continuity: m.continuity.String(), Listed: m.listed, Parts: m.partCount, GOPs: m.gops,
		FramesPerPart: m.framesPerPart, ExpectedFrames: m.expectedFrames, Inits: map[int]*mp4.InitSegment{},
		Peak: m.rates.total(), Average: m.rates.total() * 4 / 5, FrameRate: m.rates.frameRate,
		Cues: m.cues.cues, Splices: m.splices, Name: m.name, Followers: followers,
	}
	var media, audio net.Buffers
	for _, g := range m.segments {
		s := wireSegment{
			g.number, g.discontinuities, g.initNumber, g.keySize, g.isRefresh, g.start, g.dates.Zero, g.date, nil,
			head.addProgram(g.program), g.isGap, g.dates.Stretch, g.dates.Overlap, g.dates.Knots,
		}
		for _, p := range g.parts {
			part := wirePart{p.number, len(p.bytes), p.duration, p.key, p.filler, nil, p.tags}
			for _, run := range p.audio {
				var fragment []byte
				if samples, _ := run.Size(); samples > 0 {
					fragment = bytes.Join(run.Fragment(int64(p.number), 0), nil)
				}
				part.Audio, audio = append(part.Audio, len(fragment)), append(audio, fragment)
			}
			s.Parts, media = append(s.Parts, part), append(media, p.bytes)
		}
		head.Inits[g.initNumber], head.Segments = g.init, append(head.Segments, s)
	}
	text, err := json.Marshal(head)
	if err != nil {
		return 0, fmt.Errorf("encode HLS window: %w", err)
	}
	text = append(binary.BigEndian.AppendUint32(nil, uint32(len(text))), text...)
	all := slices.Concat(net.Buffers{text}, media, audio)
	return all.WriteTo(w)
}

// addProgram returns the value of wireSegment.Program for p.
func (w *wireMuxer) addProgram(p *mp4.Program) int {
	if p != nil && !slices.Contains(w.Programs, p) {
		w.Programs = append(w.Programs, p)
	}
	return slices.Index(w.Programs, p) + 1
}

var errBadWindow = errors.New("invalid or too large")

// Read decodes a sealed muxer that WriteTo has encoded. Of o, it uses Query and the limits.
func Read(r io.Reader, o Options) (*Muxer, error) {
	const maxMembers = 16
	l := NewLadder(o)
	l.Open()
	for range maxMembers {
		m := New(o)
		followers, err := m.read(r)
		if err != nil {
			return nil, fmt.Errorf("read HLS window: %w", err)
		}
		if m.name != "" {
			l.add(m)
		}
		m.isSealed = true
		m.publish()
		if followers == 0 {
			return m, nil
		}
	}
	return nil, fmt.Errorf("read HLS window: %w", errBadWindow)
}

// read decodes one muxer, and returns how many more its ladder has.
func (m *Muxer) read(r io.Reader) (followers int, err error) {
	var head wireMuxer
	if err := head.read(r); err != nil {
		return 0, err
	}
	return head.Followers, m.restore(&head, r)
}

func (w *wireMuxer) read(r io.Reader) error {
	var size uint32
	if err := binary.Read(r, binary.BigEndian, &size); err != nil {
		return err
	}
	text, err := io.ReadAll(io.LimitReader(r, int64(min(size, maxWireMuxer))))
	if err != nil {
		return err
	}
	return json.Unmarshal(text, w)
}

// restore sets the muxer's state, and reads its media from r.
func (m *Muxer) restore(head *wireMuxer, r io.Reader) (err error) {
	m.name = head.Name
	if m.continuity, err = ParseContinuity(head.Continuity); err != nil {
		return err
	}
	if m.continuity.Part == 0 || !head.isValid(m.opt.MaxBytes) {
		return errBadWindow
	}
	m.id, m.listed, m.partCount, m.gops = head.ID, head.Listed, head.Parts, head.GOPs
	m.framesPerPart, m.expectedFrames = head.FramesPerPart, head.ExpectedFrames
	for _, s := range head.Segments {
		g, err := s.read(r, head.Inits[s.Init])
		if err != nil {
			return err
		}
		if len(g.init.Configs()) > len(m.rates.muxed) {
			return errBadWindow
		}
		if s.Program > 0 {
			g.program = head.Programs[s.Program-1]
		}
		m.segments = append(m.segments, g)
	}
	for _, e := range head.Cues {
		m.cues.add(e)
	}
	m.splices = head.Splices
	if err := m.readAudio(r, head.Segments); err != nil {
		return err
	}
	m.restoreRates(head.Peak, head.FrameRate)
	return nil
}

// readAudio reads the further audio of all parts.
func (m *Muxer) readAudio(r io.Reader, all []wireSegment) error {
	room := m.opt.MaxBytes
	for i := range all {
		g := &m.segments[i]
		for j, p := range all[i].Parts {
			for track, size := range p.Audio {
				room -= int64(size)
				if size < 0 || room < 0 || g.program == nil || track >= len(g.program.Tracks) {
					return errBadWindow
				}
				run, err := readRun(r, size, g.program.Tracks[track].Init)
				if err != nil {
					return err
				}
				g.parts[j].audio, g.extraSize = append(g.parts[j].audio, run), g.extraSize+run.MemorySize()
			}
		}
	}
	return nil
}

// readRun is readFragments for those of one track.
func readRun(r io.Reader, size int, init *mp4.InitSegment) (mp4.TrackRun, error) {
	b, err := readFragments(r, size, init)
	if b == nil {
		return mp4.TrackRun{}, err
	}
	return init.SplitTracks(b)[0], nil
}

// readFragments reads and checks fragments of the given size. It returns nil for size 0.
func readFragments(r io.Reader, size int, init *mp4.InitSegment) ([]byte, error) {
	if size == 0 {
		return nil, nil
	}
	b := make([]byte, size)
	if _, err := io.ReadFull(r, b); err != nil {
		return nil, err
	}
	if init == nil || !init.CanSplit(b) {
		return nil, errBadWindow
	}
	return b, nil
}

// isValid reports whether segments and parts are numbered as a muxer does, and their media fits in maxBytes.
func (w *wireMuxer) isValid(maxBytes int64) bool {
	n := len(w.Segments) - 1
	if _, err := hex.DecodeString(w.ID); err != nil || w.Listed < 1 || w.Listed > n || w.FramesPerPart < 1 {
		return false
	}
	if slices.ContainsFunc(w.Programs, func(p *mp4.Program) bool { return !p.IsValid() }) {
		return false
	}
	next := w.Parts
	for i, s := range slices.Backward(w.Segments) {
		if s.Program > len(w.Programs) {
			return false
		}
		if w.Inits[s.Init] == nil || s.Number != w.Segments[0].Number+int64(i) || (len(s.Parts) == 0) != (i == n) ||
			i < n && (s.KeySize < 0 || s.KeySize > s.Parts[0].Size) {
			return false
		}
		for _, p := range slices.Backward(s.Parts) {
			if next--; p.Number != next || p.Size < 0 || int64(p.Size) > maxBytes {
				return false
			}
			maxBytes -= int64(p.Size)
		}
	}
	return true
}

// read returns the segment, with the bytes of its parts from r.
func (s *wireSegment) read(r io.Reader, init *mp4.InitSegment) (segment, error) {
	g := segment{
		number: s.Number, discontinuities: s.Discontinuities, initNumber: s.Init, init: init, start: s.Start,
		keySize: s.KeySize, isRefresh: s.IsRefresh, date: s.Date, isGap: s.IsGap, derived: &segmentFormatCache{},
		dates: timeline.Span{Zero: s.Zero, Stretch: s.Stretch, Overlap: s.Overlap, Knots: s.Knots},
	}
	for _, p := range s.Parts {
		b, err := readFragments(r, p.Size, init)
		if err != nil {
			return g, err
		}
		g.parts = append(g.parts, partialSegment{p.Number, p.Duration, p.Key, p.Filler, b, nil, p.Tags})
		g.size, g.duration = g.size+int64(p.Size), g.duration+p.Duration
	}
	return g, nil
}
