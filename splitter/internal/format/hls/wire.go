package hls

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media/timeline"
)

// A sealed muxer is encoded as the length of a wireMuxer in four bytes, that wireMuxer in JSON, the bytes of all parts,
// and then their further audio. The other muxers of its ladder follow. Processes of different versions exchange it, so
// fields may only be added.
type (
	wireMuxer struct {
		// ID is followed by a dash and the muxer's tag, if that has one. A reader that knows no tags then refuses the
		// window, and does not list its segments under other names.
		ID                            string
		Continuity                    string
		Listed, Parts                 int
		FramesPerPart, ExpectedFrames int
		GOPs                          [2]time.Duration
		Peak                          int64
		FrameRate                     float64
		Inits                         map[int]*mp4.InitSegment
		Segments                      []wireSegment // the last one is open
		Programs                      []*mp4.Program
		Cues                          []mp4.Event
		Splices                       spliceState
		Name                          string // in its ladder
		Followers                     int
		IsAligned                     bool   `json:",omitempty"` // its ladder is
		Served                        *int64 `json:",omitempty"` // nil if it may be all that was listed
		// Oldest is set in a Checkpoint, which lacks the segments and parts that the reader has. It is the number of the
		// window's first segment.
		Oldest *int64 `json:",omitempty"`
		// Open is set if the open segment has begun. In a sealed muxer, an empty segment then follows it in Segments, for
		// readers that cannot continue one.
		Open *wireOpen `json:",omitempty"`
	}
	wireOpen struct {
		PartDuration, LastKey time.Duration
		Frames, Keys          int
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
		Tag                     string          `json:",omitempty"`
	}
	wirePart struct {
		Number, Size int
		Duration     time.Duration
		Key, Filler  bool
		Audio        []int       `json:",omitempty"` // sizes
		Tags         []mp4.Event `json:",omitempty"`
		Tag          string      `json:",omitempty"`
	}
)

// maxWireMuxer limits the JSON of a wireMuxer, in bytes. A window of an hour takes about 1.5 MiB.
const maxWireMuxer = 32 << 20

// WriteTo encodes a sealed muxer for Read, or a Checkpoint for ReadCopy, with all of its ladder.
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
		Peak: m.rates.total(), FrameRate: m.rates.frameRate,
		Cues: m.cues.cues, Splices: m.splices, Name: m.name, Followers: followers, Oldest: m.oldest,
		Served: new(m.served.Load()), IsAligned: m.ladder != nil && m.ladder.IsAligned(),
	}
	if m.tag != "" {
		head.ID += "-" + m.tag
	}
	var media, audio net.Buffers
	for _, g := range m.segments {
		s := wireSegment{
			g.number, g.discontinuities, g.initNumber, g.keySize, g.isRefresh, g.start, g.dates.Zero, g.date, nil,
			head.addProgram(g.program), g.isGap, g.dates.Stretch, g.dates.Overlap, g.dates.Knots, g.tag,
		}
		for _, p := range g.parts {
			part := wirePart{p.number, len(p.bytes), p.duration, p.key, p.filler, nil, p.tags, p.tag}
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
	head.describeOpen(m)
	text, err := json.Marshal(head)
	if err != nil {
		return 0, fmt.Errorf("encode HLS window: %w", err)
	}
	text = append(binary.BigEndian.AppendUint32(nil, uint32(len(text))), text...)
	all := slices.Concat(net.Buffers{text}, media, audio)
	return all.WriteTo(w)
}

// describeOpen sets Open, and adds the empty segment that goes with it.
func (w *wireMuxer) describeOpen(m *Muxer) {
	if w.Oldest == nil && len(m.open().parts) == 0 {
		return
	}
	w.Open = &wireOpen{m.partDuration, m.lastKey, m.frameCount, m.keyCount}
	if w.Oldest == nil {
		open := w.Segments[len(w.Segments)-1]
		w.Listed++
		w.Segments = append(w.Segments, wireSegment{
			Number: open.Number + 1, Discontinuities: open.Discontinuities, Init: open.Init, Start: m.open().end(),
			Zero: open.Zero, Date: open.Date, Program: open.Program,
		})
	}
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
func Read(r io.Reader, o Options) (*Muxer, error) { return ReadCopy(r, o, nil) }

// ReadCopy decodes a Checkpoint for the Progress of the copy last, which may be nil, and returns the next copy. A copy
// serves its files like a sealed muxer, and shares its media with the one before.
func ReadCopy(r io.Reader, o Options, last *Muxer) (*Muxer, error) {
	const maxMembers = 16
	l := NewLadder(o)
	l.Open()
	for range maxMembers {
		m := New(o)
		var head wireMuxer
		err := head.read(r)
		if err == nil {
			err = m.restore(&head, r, last.member(head.Name))
		}
		if err != nil {
			return nil, fmt.Errorf("read HLS window: %w", err)
		}
		if m.name != "" {
			l.add(m)
			l.SetAligned(head.IsAligned)
		}
		m.isSealed = true
		m.publish()
		if head.Followers == 0 {
			return m, nil
		}
	}
	return nil, fmt.Errorf("read HLS window: %w", errBadWindow)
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

// restore sets the muxer's state, and reads its media from r. last may be nil.
func (m *Muxer) restore(head *wireMuxer, r io.Reader, last *Muxer) (err error) {
	m.name = head.Name
	m.id, m.tag, _ = strings.Cut(head.ID, "-")
	m.continuity, err = ParseContinuity(head.Continuity)
	if err != nil {
		return err
	}
	if m.continuity.Part == 0 || !head.isValid(m.opt.MaxBytes) {
		return errBadWindow
	}
	m.listed, m.partCount = head.Listed, head.Parts
	m.gops = head.GOPs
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
	if o := head.Open; o != nil {
		m.openState = openState{o.PartDuration, o.LastKey, o.Frames, o.Keys}
	}
	m.isCopy = head.Oldest != nil
	if m.isCopy {
		m.prepend(last, *head.Oldest)
	} else if head.Open != nil {
		m.segments, m.listed = m.segments[:len(m.segments)-1], m.listed-1
	}
	if !m.isConsistent() {
		return errBadWindow
	}
	m.open().forgetPending() // KeySize may be that of a keyframe that is in no part yet
	m.open().mayStartInGOP = head.Served == nil
	m.served.Store(*cmp.Or(head.Served, new(m.open().number)))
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

// isValid reports whether the names and references are valid, and the media fits in maxBytes.
func (w *wireMuxer) isValid(maxBytes int64) bool {
	hasBadProgram := slices.ContainsFunc(w.Programs, func(p *mp4.Program) bool { return !p.IsValid() })
	if hasBadProgram || !isHex(strings.Replace(w.ID, "-", "", 1)) {
		return false
	}
	for _, s := range w.Segments {
		if s.Program > len(w.Programs) || w.Inits[s.Init] == nil || !isHex(s.Tag) {
			return false
		}
		for _, p := range s.Parts {
			if p.Size < 0 || int64(p.Size) > maxBytes || !isHex(p.Tag) {
				return false
			}
			maxBytes -= int64(p.Size)
		}
	}
	return len(w.Segments) > 0 && w.FramesPerPart > 0
}

func isHex(text string) bool {
	_, err := hex.DecodeString(text)
	return err == nil
}

// isConsistent reports whether decoded segments and parts are numbered as a muxer does.
func (m *Muxer) isConsistent() bool {
	complete, next := len(m.segments)-1, m.partCount
	if m.listed < 1 || m.listed > complete || m.partDuration.Abs() > maxGOP {
		return false
	}
	for i, g := range slices.Backward(m.segments) {
		isValid := i == complete
		if len(g.parts) > 0 {
			isValid = g.keySize >= 0 && g.keySize <= len(g.parts[0].bytes)
		}
		if !isValid || g.number != m.segments[0].number+int64(i) {
			return false
		}
		for _, p := range slices.Backward(g.parts) {
			next--
			if p.number != next {
				return false
			}
		}
	}
	return true
}

// read returns the segment, with the bytes of its parts from r.
func (s *wireSegment) read(r io.Reader, init *mp4.InitSegment) (segment, error) {
	g := segment{
		number: s.Number, discontinuities: s.Discontinuities, initNumber: s.Init, init: init, start: s.Start,
		keySize: s.KeySize, isRefresh: s.IsRefresh, date: s.Date, isGap: s.IsGap, tag: s.Tag, derived: &segmentFormatCache{},
		dates: timeline.Span{Zero: s.Zero, Stretch: s.Stretch, Overlap: s.Overlap, Knots: s.Knots},
	}
	for _, p := range s.Parts {
		b, err := readFragments(r, p.Size, init)
		if err != nil {
			return g, err
		}
		g.parts = append(g.parts, partialSegment{p.Number, p.Tag, p.Duration, p.Key, p.Filler, b, nil, p.Tags})
		g.size, g.duration = g.size+int64(p.Size), g.duration+p.Duration
	}
	return g, nil
}
