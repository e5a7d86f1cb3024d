package hlsfile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"weir/proxy/format/playlist"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/vod/asset/index"
	"weir/splitter/internal/vod/asset/mp4file"
	"weir/splitter/internal/vod/asset/tsfile"
)

// A mediaPlaylist is the list of source segments in one HLS media playlist.
type mediaPlaylist struct {
	uri       string // relative to the source file; empty if it is that file
	segments  []segmentRef
	end       time.Duration    // of the last segment
	epochs    []int            // the first segment after each discontinuity, starting with 0
	inits     []playlist.Range // the distinct EXT-X-MAP entries
	demuxers  []index.Demuxer  // one per init segment, or one if there are none
	tracks    []index.Track
	firstInit string           // the URI of the file that tracks come from
	head      *index.FileRange // that file if it is MP4, and else the first segment; nil once the asset is open
	isUntimed bool             // the timestamps do not continue between segments, so only the EXTINF durations count
	hasEvents bool             // the first segment has an emsg box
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

// newMediaPlaylist builds a mediaPlaylist from a parsed HLS playlist, which must have EXT-X-ENDLIST, no gaps and no
// encryption.
func newMediaPlaylist(uri string, h *playlist.HLS) (*mediaPlaylist, error) {
	m := &mediaPlaylist{uri: uri, epochs: []int{0}}
	switch {
	case len(h.Segments) == 0:
		return nil, index.Malformed("the playlist has no segments")
	case len(h.Segments) > index.MaxSegments:
		return nil, index.Malformed("the playlist has %d segments; the limit is %d", len(h.Segments), index.MaxSegments)
	case !h.Stored:
		return nil, index.Malformed("the playlist has no EXT-X-ENDLIST; use -source for a live stream")
	}
	for i, x := range h.Segments {
		switch {
		case len(x.Locks)+len(x.InitLocks) > 0:
			method := append(x.Locks, x.InitLocks...)[0].Method
			return nil, index.Malformed("the segments are encrypted (%.100s)", method)
		case x.Gap:
			return nil, index.Malformed("the playlist marks %s as missing (EXT-X-GAP)", DisplayName(x.URI))
		case (x.Init < 0) != (h.Segments[0].Init < 0):
			return nil, index.Malformed("only some segments have an init segment (EXT-X-MAP)")
		}
		if x.Break && i > 0 {
			m.epochs = append(m.epochs, i)
		}
		m.segments = append(m.segments, segmentRef{x.Range, m.end, len(m.epochs) - 1, m.addInit(h, x.Init)})
		if m.end += x.Length; m.end > index.MaxDuration {
			return nil, index.ErrTooLong
		}
		if len(m.inits) > maxInitSegments {
			return nil, index.Malformed("the playlist has more than %d init segments (EXT-X-MAP)", maxInitSegments)
		}
	}
	if m.end == 0 {
		return nil, index.Malformed("all EXTINF durations in the playlist are 0")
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
func (m *mediaPlaylist) open(ctx context.Context, root index.File) ([]index.SampleRun, error) {
	first, err := m.fetch(ctx, root, m.segments[0].Range)
	if err != nil {
		return nil, err
	}
	m.hasEvents = bmff.Events(first.Data, 0) != nil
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
		m.demuxers = []index.Demuxer{d}
	}
	if err := m.surveyAudio(ctx, root); err != nil {
		return nil, err
	}
	return m.demuxSegment(first, 0, 0)
}

// newDemuxer returns the demuxer for an init segment, or for a media segment if init is nil. uri names that file.
// Players get only the tracks of the first demuxer, so those of the others must be compatible.
func (m *mediaPlaylist) newDemuxer(uri string, init, segment *index.FileRange) (d index.Demuxer, err error) {
	var tracks []index.Track
	switch head := cmp.Or(init, segment); {
	case head.Data[0] == tsrtp.SyncByte, tsfile.HasSignature(head.Data):
		tracks, d, err = tsfile.ParseSegment(tsfile.ReadSegment, init, segment)
	case init != nil || bmff.Find(head.Data, "moov") != nil || bmff.Find(head.Data, "moof") != nil:
		tracks, d, err = mp4file.ParseInitSegment(head)
	default:
		tracks, d, err = tsfile.ParseSegment(mpegts.ReadPacked, nil, segment)
	}
	switch {
	case err != nil:
		return nil, withFileName(uri, err)
	case m.tracks == nil:
		m.tracks, m.firstInit, m.head = tracks, uri, segment
		if _, isMP4 := d.(*mp4file.FragmentReader); isMP4 {
			m.head = cmp.Or(init, segment)
		}
	case !slices.EqualFunc(m.tracks, tracks, index.Track.IsCompatible):
		return nil, index.Malformed("%s and %s (EXT-X-MAP) differ in codec or resolution", DisplayName(m.firstInit),
			DisplayName(uri))
	}
	return d, nil
}

// read returns the samples of segment n. near is the segment's approximate source timestamp, or 0 if it is unknown.
func (m *mediaPlaylist) read(
	ctx context.Context, root index.File, n int, near time.Duration,
) ([]index.SampleRun, error) {
	p, err := m.fetch(ctx, root, m.segments[n].Range)
	if err != nil {
		return nil, err
	}
	return m.demuxSegment(p, n, near)
}

func (m *mediaPlaylist) demuxSegment(p *index.FileRange, n int, near time.Duration) (all []index.SampleRun, err error) {
	uri, d := m.segments[n].URI, m.demuxers[m.segments[n].init]
	if _, isMP4 := d.(*mp4file.FragmentReader); isMP4 && bmff.FindMoov(p.Data) != nil { // it is its own init segment
		if d, err = m.newDemuxer(uri, p, p); err != nil {
			return nil, err
		}
	}
	if _, isMP4 := d.(*mp4file.FragmentReader); isMP4 && !m.hasEvents && bmff.Events(p.Data, 0) != nil {
		m.tracks[0].Warnings.Add("the ID3 and SCTE-35 in emsg boxes are left out, because the first segment has none")
	}
	if all, err = d.Demux(p, near); err == nil && m.isUntimed && near != 0 {
		index.PresentAt(m.tracks, all, near)
	}
	return all, withFileName(uri, err)
}

// fetch reads a file or a byte range that the playlist references.
func (m *mediaPlaylist) fetch(ctx context.Context, root index.File, r playlist.Range) (*index.FileRange, error) {
	f, err := resolve(root, m.uri)
	if err == nil {
		f, err = resolve(f, r.URI)
	}
	if err != nil {
		return nil, err
	}
	p := &index.FileRange{From: r.Offset, To: r.Offset + r.Size}
	if r.Size == 0 {
		p.From, p.To = 0, index.WholeFile
	}
	if p.From < 0 || p.To < p.From || p.To-p.From > index.WholeFile {
		return nil, index.Malformed("%s: the segment is too large: %d bytes", DisplayName(r.URI), r.Size)
	}
	if p.Data, err = f.Range(ctx, p.From, p.To); err != nil {
		return nil, err
	}
	have := p.From + int64(len(p.Data))
	switch {
	case r.Size > 0 && have < p.To:
		return nil, withFileName(r.URI, index.Truncated(p.To, have))
	case r.Size == 0 && f.Size() > have:
		return nil, index.Malformed("%s: the segment is too large: %d bytes", DisplayName(r.URI), f.Size())
	case len(p.Data) == 0:
		return nil, index.Malformed("%s is empty", DisplayName(r.URI))
	}
	p.To = have
	return p, nil
}

// resolve returns the file that playlist f references by uri, or f itself for an empty uri.
func resolve(f index.File, uri string) (index.File, error) {
	if uri == "" {
		return f, nil
	}
	x, ok := f.(index.PlaylistFile)
	if !ok {
		return nil, index.Malformed("cannot open %s, which the playlist references", DisplayName(uri))
	}
	return x.Beside(uri)
}

// withFileName prefixes a FormatError with the name of the file that it is about.
func withFileName(uri string, err error) error {
	if formatErr := index.FormatError(""); uri != "" && errors.As(err, &formatErr) {
		return index.Malformed("%s: %s", DisplayName(uri), formatErr)
	}
	return err
}

// DisplayName returns the base name of a URI for use in errors. The rest of a URI may contain secrets.
func DisplayName(uri string) string {
	at, _, _ := strings.Cut(uri, "?")
	return fmt.Sprintf("%.100s", at[strings.LastIndexByte(at, '/')+1:])
}

// surveyAudio passes the middle segment of the longest epoch to AdoptAudio, if it may differ from the first segment.
func (m *mediaPlaylist) surveyAudio(ctx context.Context, root index.File) error {
	d, isTS := m.demuxers[0].(*tsfile.Demuxer)
	if !isTS || len(m.demuxers) > 1 {
		return nil
	}
	from, to, longest := 0, 0, time.Duration(0)
	for i, end := range slices.Concat(m.epochs[1:], []int{len(m.segments)}) {
		if duration := m.segmentEnd(end-1) - m.segments[m.epochs[i]].start; duration > longest {
			from, to, longest = m.epochs[i], end, duration
		}
	}
	if !d.LacksAudio && (from == 0 || d.Streams[len(d.Streams)-1].Codec != media.AAC) {
		return nil
	}
	p, err := m.fetch(ctx, root, m.segments[(from+to)/2].Range)
	if err == nil {
		d.AdoptAudio(p.Data)
		m.tracks = d.Tracks
	} else if errors.As(err, new(index.FormatError)) {
		return nil // the other segments can still play
	}
	return err
}

// readForPlayback is like read. In addition, if the AAC before a discontinuity ends in another layout, the first frame
// after it switches the decoder back.
func (m *mediaPlaylist) readForPlayback(
	ctx context.Context, root index.File, n int, near time.Duration,
) ([]index.SampleRun, error) {
	runs, err := m.read(ctx, root, n, near)
	d, isTS := m.demuxers[0].(*tsfile.Demuxer)
	if err != nil || !isTS || n == 0 || m.segments[n].epoch == m.segments[n-1].epoch {
		return runs, err
	}
	i := len(runs) - 1
	audio := d.Streams[i].Audio
	if audio == nil || !audio.FitsADTS || len(runs[i].Samples) == 0 {
		return runs, nil
	}
	before, err := m.read(ctx, root, n-1, 0)
	if errors.As(err, new(index.FormatError)) {
		return runs, nil
	} else if err != nil {
		return nil, err
	}
	if s := before[i].Samples; len(s) > 0 && codec.StartsWithPCE(s[len(s)-1].Data) {
		runs[i].Samples[0].Data = audio.ADTS.WithPCE(runs[i].Samples[0].Data)
	}
	return runs, nil
}
