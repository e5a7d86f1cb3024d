package hls

import (
	"context"
	"net/url"
	"slices"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/hls/hlsts"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/loadcache"
)

// maxTSBytes bounds the converted segments of all live streams.
const maxTSBytes = 256 << 20

// A tsCache holds the segments of ts.m3u8 that live players are loading. Each edge converts for its own players, so the
// packaging edge sends each segment in one format.
type tsCache struct {
	files *loadcache.Cache[*hls.Response]
}

// A respondFunc returns the playlist, manifest or segment with the given route suffix.
type respondFunc func(ctx context.Context, name string, query url.Values) (*hls.Response, error)

// around returns a respondFunc that adds the files of ts.m3u8 to those of packaged.
func (c tsCache) around(f *live.Feed, packaged respondFunc) respondFunc {
	id := f.ID()
	return func(ctx context.Context, name string, query url.Values) (*hls.Response, error) {
		if segment, ok := hlsts.ParseSegment(name); ok {
			return c.segment(ctx, id+name, segment, packaged)
		}
		if name == tsName {
			name = aacTSName
		}
		if _, isTS := hlsts.PlaylistSource(name, plainName); isTS {
			query = nil
		}
		return packaged(ctx, name, query)
	}
}

// awaitSegments waits until a variant of a multivariant playlist has three segments, as players expect (RFC 8216
// §6.3.3). If VLC 3 starts with two, it stalls at every segment.
func awaitSegments(ctx context.Context, index []byte, get respondFunc) {
	const minSegments, timeout, pollInterval = 3, 3 * time.Second, 100 * time.Millisecond
	h, err := playlist.ReadHLS(index)
	if err != nil {
		return
	}
	i := slices.IndexFunc(h.Variants, func(v playlist.Variant) bool { return !v.Rendition })
	if i < 0 {
		return
	}
	name, _, _ := strings.Cut(h.Variants[i].URI, "?")
	for began := time.Now(); time.Since(began) < timeout; {
		a, err := get(ctx, "/"+name, nil)
		if err == nil {
			h, err = playlist.ReadHLS(a.Pieces[0])
		}
		if err != nil || len(h.Segments) >= minSegments || !proxy.Sleep(ctx, pollInterval) {
			return
		}
	}
}

// segment converts a segment once, and keeps it for as long as a shared cache may.
func (c tsCache) segment(
	ctx context.Context, key string, s hlsts.Segment, packaged respondFunc,
) (*hls.Response, error) {
	return c.files.Get(ctx, key, func(ctx context.Context) (*hls.Response, int64, error) {
		source := tsSource{get: func(name string) (*hls.Response, error) { return packaged(ctx, name, nil) }}
		a, err := source.convert(s, nil)
		if err != nil {
			return nil, 0, err
		}
		time.AfterFunc(max(a.Keeps, time.Second), func() { c.files.Remove(key) })
		return a, int64(a.Size()), nil
	})
}

// A tsSource reads the files of one MPEG-TS segment.
type tsSource struct {
	get   func(name string) (*hls.Response, error)
	keeps time.Duration // of the last one
}

func (t *tsSource) read(name string) ([]byte, error) {
	a, err := t.get(name)
	if err != nil {
		return nil, err
	}
	t.keeps = a.Keeps
	return slices.Concat(a.Pieces...), nil
}

func (t *tsSource) convert(s hlsts.Segment, audio []hlsts.Audio) (*hls.Response, error) {
	ts, err := s.Convert(t.read, audio)
	return &hls.Response{Type: hlsts.SegmentType, Pieces: [][]byte{ts}, Keeps: t.keeps}, err
}
