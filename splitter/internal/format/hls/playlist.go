package hls

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"weir/splitter/internal/format/hls/hlsts"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/mp4"
)

// Names of the media playlists, and the prefix of all generated names. The playlists of further renditions have a
// suffix before the extension.
const (
	LowLatencyPlaylist = "weir_low.m3u8"   // with parts
	StandardPlaylist   = "weir_plain.m3u8" // the same segments without parts
	Prefix             = "weir_"           // of every URI in a playlist
)

const playlistExtension = ".m3u8"

// A playlistSnapshot is an immutable snapshot of the playlists and the media that requests can fetch.
type playlistSnapshot struct {
	segments   []segment // the last one is still open
	listed     int       // number of complete segments in the playlists
	low, plain *playlistCache
	cues       cueList
	splices    []splice
	ended      bool          // the muxer is closed or sealed
	next       chan struct{} // closed when a newer state is published
	isPaused   bool          // see Pause
	hidesOpen  bool          // see forFirstLoad
	shortCut   *shortCut     // of the last complete segment; may be nil

	openedAt, dueAt time.Time     // see OpenSegment
	gop             time.Duration // likewise
}

func (s *playlistSnapshot) open() *segment         { return &s.segments[len(s.segments)-1] }
func (s *playlistSnapshot) lastComplete() *segment { return &s.segments[len(s.segments)-2] }

// program returns the newest program, or nil.
func (s *playlistSnapshot) program() *mp4.Program {
	if p := s.open().program; p != nil {
		return p
	}
	return s.lastComplete().program
}

// newest returns the segment number of the last listed part, and the part's index in that segment.
func (s *playlistSnapshot) newest() (number int64, partIndex int) {
	if open := s.open(); len(open.parts) > 0 {
		return open.number, len(open.parts) - 1
	}
	return s.lastComplete().number, len(s.lastComplete().parts) - 1
}

// publish stores a new snapshot, and wakes the blocked requests.
func (m *Muxer) publish() {
	old := m.current.Load()
	s := &playlistSnapshot{
		segments: slices.Clone(m.segments), listed: m.listed, low: &playlistCache{}, plain: old.plain,
		cues: m.cues, splices: m.splices.Listed, ended: m.isSealed, isPaused: m.isPaused, next: make(chan struct{}),
	}
	switch {
	case old.segments == nil:
		s.plain = &playlistCache{}
	case old.open().number != s.open().number:
		s.plain = &playlistCache{}
		s.shortCut = m.newShortCut(s)
	case !s.ended:
		s.shortCut = old.shortCut
	}
	if !m.isSealed && !m.isResuming && !m.isPaused && !s.open().isGap {
		zero := m.clock.Estimate()
		s.openedAt, s.dueAt = zero.Add(s.open().start), zero.Add(m.cellEnd)
		s.gop = min(m.gops[0], m.gops[1])
	}
	m.current.Store(s)
	close(old.next)
}

// A playlistCache holds the playlists that have been requested since they last changed.
type playlistCache struct {
	mu    sync.Mutex
	texts []renderedPlaylist
}

// A playlistKey identifies a media playlist of a muxer.
type playlistKey struct {
	rendition
	isLow   bool // with parts
	isTS    bool // with MPEG-TS segments
	isFinal bool // see FinalPlaylist
}

type renderedPlaylist struct {
	playlistKey
	text []byte
}

// playlist returns a media playlist, or nil if no listed segment has its rendition.
func (m *Muxer) playlist(s *playlistSnapshot, k playlistKey) []byte {
	c := s.plain
	if k.isLow {
		c = s.low
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.texts {
		if p.playlistKey == k {
			return p.text
		}
	}
	listed := s.segments[len(s.segments)-1-s.listed:]
	first := slices.IndexFunc(listed[:s.listed], func(g segment) bool { return g.has(k.rendition) })
	if first < 0 {
		return nil
	}
	for k.isJoined() && first < s.listed-1 && m.precedesAudio(&listed[first]) {
		first++
	}
	text := m.renderPlaylist(s, listed[first:], k)
	c.texts = append(c.texts, renderedPlaylist{k, text})
	return text
}

// renderPlaylist returns the playlist of some segments. The first has the rendition, and the last is open.
func (m *Muxer) renderPlaylist(s *playlistSnapshot, listed []segment, k playlistKey) []byte {
	r, first, open := k.rendition, &listed[0], s.open()
	init := first.initOf(r)
	low := k.isLow && !isPacked(init)
	p := manifest.MediaPlaylist{
		TargetDuration: m.TargetDuration(), MediaSequence: first.number, DiscontinuitySequence: &first.discontinuities,
		Init: m.initName(first, r, init), Segments: make([]manifest.Segment, 0, len(listed)), IsEnded: k.isFinal,
	}
	for _, splice := range m.listedSplices(s) {
		p.Splices = append(p.Splices, splice.Splice)
	}
	margin := m.partMargin(open, r, init)
	if low {
		p.PartTarget, p.PartHoldBack, p.Reports = m.continuity.Part+margin, m.partHoldBack(open), m.reports(s, r)
	}
	if low && !s.hidesOpen && !k.isFinal {
		p.PreloadHint = m.fileName(fileID{r, "part", s.partCount(), m.tag}, extension(init))
	}
	if !low || s.hidesOpen || len(open.parts) == 0 {
		listed = listed[:len(listed)-1]
	}
	p.IsIndependent = low && declaresIndependence(listed, r)
	var remaining time.Duration // from the end of a segment to the live edge
	size := 512
	for i := range listed {
		remaining += listed[i].duration
	}
	for i := range listed {
		g := &listed[i]
		entry := m.describeSegment(g, &listed[max(i-1, 0)], r, init)
		if g == open {
			entry.URI, entry.IsGap = "", false
		}
		remaining -= g.duration
		if low && remaining < 3*p.TargetDuration {
			entry.Parts = m.describeParts(g, r, init)
		}
		if n := len(entry.Parts); n > 0 && init != nil {
			entry.Parts[0].Duration += margin
		} else if n > 0 && g != open {
			entry.Parts[n-1].Duration += margin
		}
		p.Segments, size = append(p.Segments, entry), size+(110+len(m.opt.Query))*(1+len(entry.Parts))
	}
	if k.isTS {
		hlsts.ConvertPlaylist(&p)
	}
	return p.AppendHLS(make([]byte, 0, size))
}

// describeSegment returns the playlist entry of g without its parts. previous is g itself for the first entry. init is
// any init segment of the rendition.
func (m *Muxer) describeSegment(g, previous *segment, r rendition, init *mp4.InitSegment) manifest.Segment {
	start, hasMedia := g.startOf(r)
	entry := manifest.Segment{
		URI: m.fileName(fileID{r, "seg", g.number, g.tag}, extension(init)), Duration: g.duration,
		Date: g.date.Add(start), IsDiscontinuity: g.discontinuities != previous.discontinuities,
		IsGap: g.isGap || !hasMedia,
	}
	if g.initNumber != previous.initNumber || r.isJoined() && g != previous {
		entry.Init = m.initName(g, r, init)
	}
	return entry
}

func (m *Muxer) describeParts(g *segment, r rendition, init *mp4.InitSegment) []manifest.Part {
	parts, isIndependent := make([]manifest.Part, len(g.parts)), r != muxed && r != videoOnly
	for i, p := range g.parts {
		uri := m.fileName(fileID{r, "part", int64(p.number), p.tag}, extension(init))
		parts[i] = manifest.Part{URI: uri, Duration: p.duration, IsIndependent: p.key || isIndependent, IsGap: g.isGap}
	}
	return parts
}

// reports returns the rendition reports for the playlist of r (rfc8216bis appendix B.1).
func (m *Muxer) reports(s *playlistSnapshot, r rendition) (all []manifest.RenditionReport) {
	if m.ladder == nil {
		return m.appendReports(nil, s, r)
	}
	for _, member := range *m.ladder.members.Load() {
		if member == m {
			all = m.appendReports(all, s, r)
		} else if theirs := member.current.Load(); theirs.segments != nil {
			all = member.appendReports(all, theirs, videoOnly)
		}
	}
	return all
}

// appendReports appends those of the muxer's renditions, except for one.
func (m *Muxer) appendReports(
	all []manifest.RenditionReport, s *playlistSnapshot, except rendition,
) []manifest.RenditionReport {
	number, part := s.newest()
	for _, r := range s.renditions() {
		if r != except {
			uri := m.playlistURI(LowLatencyPlaylist, r)
			all = append(all, manifest.RenditionReport{URI: uri, Segment: number, Part: part})
		}
	}
	return all
}

// extension returns that of the media files that go with an init segment, which is nil for subtitles.
func extension(init *mp4.InitSegment) string {
	switch {
	case init == nil:
		return ".vtt"
	case isPacked(init):
		return ".mp3"
	}
	return ".m4s"
}

// initName returns the URI of a segment's init segment, or "" if the rendition needs none.
func (m *Muxer) initName(g *segment, r rendition, init *mp4.InitSegment) string {
	if init == nil || isPacked(init) {
		return ""
	}
	if r.isJoined() {
		return m.fileName(fileID{r, "init", g.number, ""}, ".mp4")
	}
	return m.fileName(fileID{r, "init", int64(g.initNumber), ""}, ".mp4")
}

// A fileID identifies an init segment, segment or part of a muxer.
type fileID struct {
	rendition
	kind   string // "init", "seg" or "part"
	number int64
	tag    string
}

// fileName returns the URI of a file.
func (m *Muxer) fileName(f fileID, extension string) string {
	last := strconv.AppendInt(make([]byte, 0, 32), f.number, 10)
	if f.tag != "" {
		last = append(append(last, '-'), f.tag...)
	}
	return Prefix + m.id + f.suffix() + "_" + f.kind + string(last) + extension + m.query()
}

// playlistURI returns the URI of a rendition's playlist. name is that of the muxed one.
func (m *Muxer) playlistURI(name string, r rendition) string {
	r = cmp.Or(r, rendition(m.name))
	if r != muxed {
		name = strings.TrimSuffix(name, playlistExtension) + r.suffix() + playlistExtension
	}
	return name + m.query()
}

// parsePlaylistName is the inverse of playlistURI for the names of LowLatencyPlaylist and StandardPlaylist, also with
// MPEG-TS segments. In a ladder, the rendition may still start with the name of a muxer; see ownKey.
func parsePlaylistName(name string) (k playlistKey, ok bool) {
	name, k.isTS = hlsts.PlaylistSource(name, "")
	rest, hasPrefix := strings.CutPrefix(name, Prefix)
	rest, hasExtension := strings.CutSuffix(rest, playlistExtension)
	kind, key, _ := strings.Cut(rest, "_")
	k.rendition, k.isLow = rendition(key), kind == "low" && !k.isTS
	isKnown := kind == "low" || kind == "plain"
	return k, hasPrefix && hasExtension && isKnown
}

// ownKey removes the muxer's name from the rendition of k, and reports whether that had it.
func (m *Muxer) ownKey(k playlistKey) (playlistKey, bool) {
	name, rest, _ := strings.Cut(string(k.rendition), "_")
	if name == m.name {
		k.rendition = rendition(rest)
	}
	return k, name == m.name
}

func (m *Muxer) query() string {
	if m.opt.Query == "" {
		return ""
	}
	return "?" + strings.ReplaceAll(m.opt.Query, `"`, "%22")
}
