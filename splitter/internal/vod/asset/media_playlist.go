package asset

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/proxy/playlist"
	"weir/splitter/mpegts"
)

// A strip is what one playlist names: shots that follow each other.
type mediaPlaylist struct {
	uri      string // of the playlist, as the film's file has it; "": it is that file
	segments []segmentRef
	end      time.Duration    // of the last shot
	epochs   []int            // the shots with which the clock begins anew
	inits    []playlist.Range // what shots begin with, each once
	demuxers []demuxer        // by heads; one if there are none
	tracks   []track
}

// maxHeads is how many headers the segments of a playlist have at most: all are read first.
const maxInitSegments = 32

// A shot is the file of a segment, or the part of a file that has it.
type segmentRef struct {
	playlist.Range
	start time.Duration // when it begins, in the time of the film
	epoch int
	init  int // of strip.heads
}

// A container has samples in shots.
type demuxer interface {
	// strands are those of each track, with times as its edit list has them. near is about when the shot begins, by its own clock; 0: that
	// is not known.
	demux(p *fileRange, near time.Duration) ([]sampleRun, error)
}

// newStrip takes a playlist over that has an end, and nothing that is missing or locked.
func newMediaPlaylist(uri string, h *playlist.HLS) (*mediaPlaylist, error) {
	s := &mediaPlaylist{uri: uri, epochs: []int{0}}
	switch {
	case len(h.Segments) == 0:
		return nil, malformed("the playlist has no segments")
	case len(h.Segments) > maxSegments:
		return nil, malformed("the playlist has %d segments; the limit is %d", len(h.Segments), maxSegments)
	case !h.Stored:
		return nil, malformed("the playlist has no end (EXT-X-ENDLIST): it is that of a live stream")
	}
	for i, x := range h.Segments {
		switch {
		case len(x.Locks)+len(x.InitLocks) > 0:
			return nil, malformed("its segments are encrypted (%.100s)", append(x.Locks, x.InitLocks...)[0].Method)
		case x.Gap:
			return nil, malformed("the playlist says that %s is missing", DisplayName(x.URI))
		case (x.Init < 0) != (h.Segments[0].Init < 0):
			return nil, malformed("some of its segments have a header (EXT-X-MAP), and others have none")
		}
		if x.Break && i > 0 {
			s.epochs = append(s.epochs, i)
		}
		s.segments = append(s.segments, segmentRef{x.Range, s.end, len(s.epochs) - 1, s.addInit(h, x.Init)})
		if s.end += x.Length; s.end > maxDuration {
			return nil, errTooLong
		}
		if len(s.inits) > maxInitSegments {
			return nil, malformed("its segments have more than %d headers (EXT-X-MAP)", maxInitSegments)
		}
	}
	if s.end == 0 {
		return nil, malformed("the playlist does not say how long its segments are")
	}
	return s, nil
}

// head notes what a segment begins with, and returns which of heads that is.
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

// open reads the first shot, and the headers of all. It returns what that shot has.
func (m *mediaPlaylist) open(ctx context.Context, root File) ([]sampleRun, error) {
	p, err := m.fetch(ctx, root, m.segments[0].Range)
	if err != nil {
		return nil, err
	}
	for _, r := range m.inits {
		if err := m.readInit(ctx, root, r); err != nil {
			return nil, err
		}
	}
	if m.inits == nil {
		read := mpegts.Read
		if p.data[0] != 0x47 {
			read = mpegts.ReadPackedAudio
		}
		demux, err := newTSDemuxer(read, p.data)
		if err != nil {
			return nil, withFileName(m.segments[0].URI, err)
		}
		m.tracks, m.demuxers = demux.tracks, []demuxer{demux}
	}
	return m.demuxSegment(p, 0, 0)
}

// begin reads a header. Players know the first one only: others must say the same of the tracks.
func (m *mediaPlaylist) readInit(ctx context.Context, root File, r playlist.Range) error {
	h, err := m.fetch(ctx, root, r)
	if err != nil {
		return err
	}
	tracks, demux, err := parseInitSegment(h)
	if err != nil {
		return withFileName(r.URI, err)
	}
	if m.tracks == nil {
		m.tracks = tracks
	}
	if !slices.EqualFunc(m.tracks, tracks, track.isCompatible) {
		return malformed("%s and %s (EXT-X-MAP) have other codecs or sizes", DisplayName(m.inits[0].URI), DisplayName(r.URI))
	}
	m.demuxers = append(m.demuxers, demux)
	return nil
}

// like reports whether a player of one track can go on with the other.
func (t track) isCompatible(o track) bool {
	return t.Codec == o.Codec && t.Rate == o.Rate && t.Width == o.Width && t.Height == o.Height && reflect.DeepEqual(t.config, o.config)
}

// read returns what a shot has. near is about when it begins, by its own clock; 0: that is not known.
func (m *mediaPlaylist) read(ctx context.Context, root File, n int, near time.Duration) ([]sampleRun, error) {
	p, err := m.fetch(ctx, root, m.segments[n].Range)
	if err != nil {
		return nil, err
	}
	return m.demuxSegment(p, n, near)
}

func (m *mediaPlaylist) demuxSegment(p *fileRange, n int, near time.Duration) ([]sampleRun, error) {
	all, err := m.demuxers[m.segments[n].init].demux(p, near)
	return all, withFileName(m.segments[n].URI, err)
}

// fetch reads a file that the playlist names, or a part of one.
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
		return nil, malformed("%s: a segment has %d bytes", DisplayName(r.URI), r.Size)
	}
	if p.data, err = f.Range(ctx, p.from, p.to); err != nil {
		return nil, err
	}
	have := p.from + int64(len(p.data))
	switch {
	case r.Size > 0 && have < p.to:
		return nil, withFileName(r.URI, truncated(p.to, have))
	case r.Size == 0 && f.Size() > have:
		return nil, malformed("%s: a segment has %d bytes", DisplayName(r.URI), f.Size())
	case len(p.data) == 0:
		return nil, malformed("%s is empty", DisplayName(r.URI))
	}
	p.to = have
	return p, nil
}

// beside returns a file that a playlist names; "" is itself.
func resolve(f File, uri string) (File, error) {
	if uri == "" {
		return f, nil
	}
	x, ok := f.(PlaylistFile)
	if !ok {
		return nil, malformed("it is a playlist, and %s is out of reach", DisplayName(uri))
	}
	return x.Beside(uri)
}

// about says which file is broken.
func withFileName(uri string, err error) error {
	if formatErr := FormatError(""); uri != "" && errors.As(err, &formatErr) {
		return malformed("%s: %s", DisplayName(uri), formatErr)
	}
	return err
}

// NameOf is the name of a file as everybody may read it: what else a URI has may be secret.
func DisplayName(uri string) string {
	at, _, _ := strings.Cut(uri, "?")
	return fmt.Sprintf("%.100s", at[strings.LastIndexByte(at, '/')+1:])
}

// openFragments reads the header of fragmented MP4.
func parseInitSegment(moovBox *fileRange) ([]track, demuxer, error) {
	s := &boxScanner{file: moovBox, data: moovBox.data, from: moovBox.from, next: moovBox.from}
	at, err := s.find("moov")
	if err != nil {
		return nil, nil, err
	}
	moov, b, err := decodeBox[*box.MoovBox](s, at, maxMoovSize)
	if err != nil {
		return nil, nil, err
	}
	var f Asset
	entries, err := f.selectTracks(moov, b)
	if err != nil {
		return nil, nil, err
	}
	for i, e := range entries {
		f.tracks[i].dtsOffset = e.Delay - e.MediaTime
		f.tracks[i].silence = silenceFor(e.Mdia.Minf.Stbl.Stsd, int64(f.tracks[i].Rate))
	}
	return f.tracks, newFragmentReader(moov, f.tracks), nil
}
