package asset

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"weir/proxy/playlist"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/tsrtp"
	"weir/splitter/mpegts"
)

// A mediaPlaylist is the list of source segments in one HLS media playlist.
type mediaPlaylist struct {
	uri       string // relative to the source file; empty if it is that file
	segments  []segmentRef
	end       time.Duration    // of the last segment
	epochs    []int            // the first segment after each discontinuity, starting with 0
	inits     []playlist.Range // the distinct EXT-X-MAP entries
	demuxers  []demuxer        // one per init segment, or one if there are none
	tracks    []track
	firstInit string     // the URI of the file that tracks come from
	head      *fileRange // that file if it is MP4, and else the first segment; nil once the asset is open
	isUntimed bool       // the timestamps do not continue between segments, so only the EXTINF durations count
	hasEvents bool       // the first segment has an emsg box
}

// maxInitSegments bounds the EXT-X-MAP entries of a playlist, all of which are read when it is opened.
const maxInitSegments = 32

// A segmentRef is one source segment: a file, or a byte range of one.
type segmentRef struct {
	playlist.Range
	start time.Duration // on the asset's timeline
	epoch int
	init  int // index in mediaPlaylist.inits
}

// A demuxer extracts the samples from a source segment.
type demuxer interface {
	// demux returns the samples of each track in source segment p, with edit lists applied. near is the segment's
	// approximate source timestamp, or 0 if unknown. It is used to resolve timestamp wraparound.
	demux(p *fileRange, near time.Duration) ([]sampleRun, error)
}

// newMediaPlaylist builds a mediaPlaylist from a parsed HLS playlist, which must have EXT-X-ENDLIST, no gaps and no
// encryption.
func newMediaPlaylist(uri string, h *playlist.HLS) (*mediaPlaylist, error) {
	m := &mediaPlaylist{uri: uri, epochs: []int{0}}
	switch {
	case len(h.Segments) == 0:
		return nil, malformed("the playlist has no segments")
	case len(h.Segments) > maxSegments:
		return nil, malformed("the playlist has %d segments; the limit is %d", len(h.Segments), maxSegments)
	case !h.Stored:
		return nil, malformed("the playlist has no EXT-X-ENDLIST; use -source for a live stream")
	}
	for i, x := range h.Segments {
		switch {
		case len(x.Locks)+len(x.InitLocks) > 0:
			return nil, malformed("the segments are encrypted (%.100s)", append(x.Locks, x.InitLocks...)[0].Method)
		case x.Gap:
			return nil, malformed("the playlist marks %s as missing (EXT-X-GAP)", DisplayName(x.URI))
		case (x.Init < 0) != (h.Segments[0].Init < 0):
			return nil, malformed("only some segments have an init segment (EXT-X-MAP)")
		}
		if x.Break && i > 0 {
			m.epochs = append(m.epochs, i)
		}
		m.segments = append(m.segments, segmentRef{x.Range, m.end, len(m.epochs) - 1, m.addInit(h, x.Init)})
		if m.end += x.Length; m.end > maxDuration {
			return nil, errTooLong
		}
		if len(m.inits) > maxInitSegments {
			return nil, malformed("the playlist has more than %d init segments (EXT-X-MAP)", maxInitSegments)
		}
	}
	if m.end == 0 {
		return nil, malformed("all EXTINF durations in the playlist are 0")
	}
	return m, nil
}

// addInit records a segment's EXT-X-MAP, and returns its index in inits.
func (m *mediaPlaylist) addInit(h *playlist.HLS, init int) int {
	if init < 0 {
		return 0
	}
	i := slices.Index(m.inits, h.Inits[init])
	if i < 0 {
		i, m.inits = len(m.inits), append(m.inits, h.Inits[init])
	}
	return i
}

// open reads all init segments and the first media segment, and returns the samples of that segment.
func (m *mediaPlaylist) open(ctx context.Context, root File) ([]sampleRun, error) {
	first, err := m.fetch(ctx, root, m.segments[0].Range)
	if err != nil {
		return nil, err
	}
	m.hasEvents = bmff.Events(first.data, 0) != nil
	for _, r := range m.inits {
		init, err := m.fetch(ctx, root, r)
		if err != nil {
			return nil, err
		}
		d, err := m.newDemuxer(r.URI, init, first)
		if err != nil {
			return nil, err
		}
		m.demuxers = append(m.demuxers, d)
	}
	if m.inits == nil {
		d, err := m.newDemuxer(m.segments[0].URI, nil, first)
		if err != nil {
			return nil, err
		}
		m.demuxers = []demuxer{d}
	}
	if err := m.surveyAudio(ctx, root); err != nil {
		return nil, err
	}
	return m.demuxSegment(first, 0, 0)
}

// newDemuxer returns the demuxer for an init segment, or for a media segment if init is nil. uri names that file.
// Players get only the tracks of the first demuxer, so those of the others must be compatible.
func (m *mediaPlaylist) newDemuxer(uri string, init, segment *fileRange) (d demuxer, err error) {
	var tracks []track
	switch head := cmp.Or(init, segment); {
	case head.data[0] == tsrtp.SyncByte, isTS(head.data):
		tracks, d, err = parseTSSegment(readTSSegment, init, segment)
	case init != nil || bmff.Find(head.data, "moov") != nil || bmff.Find(head.data, "moof") != nil:
		tracks, d, err = parseInitSegment(head)
	default:
		tracks, d, err = parseTSSegment(mpegts.ReadPacked, nil, segment)
	}
	switch {
	case err != nil:
		return nil, withFileName(uri, err)
	case m.tracks == nil:
		m.tracks, m.firstInit, m.head = tracks, uri, segment
		if _, isMP4 := d.(*fragmentReader); isMP4 {
			m.head = cmp.Or(init, segment)
		}
	case !slices.EqualFunc(m.tracks, tracks, track.isCompatible):
		return nil, malformed("%s and %s (EXT-X-MAP) differ in codec or resolution", DisplayName(m.firstInit),
			DisplayName(uri))
	}
	return d, nil
}

// readTSSegment is like mpegts.ReadMain, but the last piece may have other packet sizes, or a prefix such as ID3.
func readTSSegment(near int64, pieces ...[]byte) ([]mpegts.Stream, error) {
	return mpegts.ReadMain(near, alignLast(pieces)...)
}

func alignLast(pieces [][]byte) [][]byte {
	if last := &pieces[len(pieces)-1]; isTS(*last) {
		*last = tsrtp.Packets(*last)
	}
	return pieces
}

// parseTSSegment returns the tracks in a segment of MPEG-TS or packed audio, and a demuxer for it and the following
// ones. init holds their PAT and PMT, or is nil if they have their own.
func parseTSSegment(
	read func(int64, ...[]byte) ([]mpegts.Stream, error), init, segment *fileRange,
) ([]track, demuxer, error) {
	var psi [][]byte
	if init != nil {
		psi = [][]byte{slices.Clone(mpegts.PSIPackets(init.data))}
	}
	d, err := newTSDemuxer(func(near int64, pieces ...[]byte) ([]mpegts.Stream, error) {
		return read(near, slices.Concat(psi, pieces)...)
	}, segment.data)
	if err != nil {
		return nil, nil, err
	}
	d.initPSI = psi
	return d.tracks, d, nil
}

// isCompatible reports whether a decoder that was set up for t can also decode o.
func (t track) isCompatible(o track) bool {
	return t.CodecString == o.CodecString && t.ClockRate == o.ClockRate && t.Width == o.Width && t.Height == o.Height &&
		t.framing == o.framing && reflect.DeepEqual(t.config, o.config)
}

// read returns the samples of segment n. near is the segment's approximate source timestamp, or 0 if it is unknown.
func (m *mediaPlaylist) read(ctx context.Context, root File, n int, near time.Duration) ([]sampleRun, error) {
	p, err := m.fetch(ctx, root, m.segments[n].Range)
	if err != nil {
		return nil, err
	}
	return m.demuxSegment(p, n, near)
}

func (m *mediaPlaylist) demuxSegment(p *fileRange, n int, near time.Duration) (all []sampleRun, err error) {
	uri, d := m.segments[n].URI, m.demuxers[m.segments[n].init]
	if _, isMP4 := d.(*fragmentReader); isMP4 && bmff.FindMoov(p.data) != nil { // it is its own init segment
		if d, err = m.newDemuxer(uri, p, p); err != nil {
			return nil, err
		}
	}
	if _, isMP4 := d.(*fragmentReader); isMP4 && !m.hasEvents && bmff.Events(p.data, 0) != nil {
		m.tracks[0].warnings.add("the ID3 and SCTE-35 in emsg boxes are left out, because the first segment has none")
	}
	if all, err = d.demux(p, near); err == nil && m.isUntimed && near != 0 {
		presentAt(m.tracks, all, near)
	}
	return all, withFileName(uri, err)
}

// fetch reads a file or a byte range that the playlist references.
func (m *mediaPlaylist) fetch(ctx context.Context, root File, r playlist.Range) (*fileRange, error) {
	f, err := resolve(root, m.uri)
	if err == nil {
		f, err = resolve(f, r.URI)
	}
	if err != nil {
		return nil, err
	}
	p := &fileRange{from: r.Offset, to: r.Offset + r.Size}
	if r.Size == 0 {
		p.from, p.to = 0, WholeFile
	}
	if p.from < 0 || p.to < p.from || p.to-p.from > WholeFile {
		return nil, malformed("%s: the segment is too large: %d bytes", DisplayName(r.URI), r.Size)
	}
	if p.data, err = f.Range(ctx, p.from, p.to); err != nil {
		return nil, err
	}
	have := p.from + int64(len(p.data))
	switch {
	case r.Size > 0 && have < p.to:
		return nil, withFileName(r.URI, truncated(p.to, have))
	case r.Size == 0 && f.Size() > have:
		return nil, malformed("%s: the segment is too large: %d bytes", DisplayName(r.URI), f.Size())
	case len(p.data) == 0:
		return nil, malformed("%s is empty", DisplayName(r.URI))
	}
	p.to = have
	return p, nil
}

// resolve returns the file that playlist f references by uri, or f itself for an empty uri.
func resolve(f File, uri string) (File, error) {
	if uri == "" {
		return f, nil
	}
	x, ok := f.(PlaylistFile)
	if !ok {
		return nil, malformed("cannot open %s, which the playlist references", DisplayName(uri))
	}
	return x.Beside(uri)
}

// withFileName prefixes a FormatError with the name of the file that it is about.
func withFileName(uri string, err error) error {
	if formatErr := FormatError(""); uri != "" && errors.As(err, &formatErr) {
		return malformed("%s: %s", DisplayName(uri), formatErr)
	}
	return err
}

// DisplayName returns the base name of a URI for use in errors. The rest of a URI may contain secrets.
func DisplayName(uri string) string {
	at, _, _ := strings.Cut(uri, "?")
	return fmt.Sprintf("%.100s", at[strings.LastIndexByte(at, '/')+1:])
}

// parseInitSegment returns the tracks in a fragmented MP4 init segment, and a demuxer for its media segments.
func parseInitSegment(p *fileRange) ([]track, demuxer, error) {
	m, _, err := p.scanner().readMovie()
	if err != nil {
		return nil, nil, err
	}
	var f Asset
	selected, err := f.selectTracks(m)
	if err != nil {
		return nil, nil, err
	}
	for i, e := range selected {
		f.tracks[i].dtsOffset = e.Delay - e.MediaTime
	}
	return f.tracks, newFragmentReader(m, f.tracks), nil
}
