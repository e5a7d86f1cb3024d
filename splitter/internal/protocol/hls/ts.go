package hls

import (
	"bytes"
	"context"
	"net/url"
	"regexp"
	"slices"
	"time"

	"weir/proxy"
	"weir/splitter/hls"
	"weir/splitter/internal/format/hlsts"
	"weir/splitter/internal/live"
	"weir/splitter/internal/loadcache"
)

const (
	// maxTSBytes bounds the converted files of all live streams.
	maxTSBytes = 256 << 20
	// minTSTTL is how long a converted playlist is kept. A segment stays for its max-age, if that is longer.
	minTSTTL = 10 * time.Second
)

// A tsCache holds the files of ts.m3u8 that live players are loading. Each edge converts for its own players, so the
// packaging edge sends each segment in one format.
type tsCache struct{ files *loadcache.Cache[*tsFile] }

type tsFile struct {
	*hls.Response
	source []byte // of a playlist
}

// A respondFunc returns the playlist, manifest or segment with the given route suffix.
type respondFunc func(ctx context.Context, name string, query url.Values) (*hls.Response, error)

// around returns a respondFunc that adds the files of ts.m3u8 to those of packaged.
func (c tsCache) around(f *live.Feed, packaged respondFunc) respondFunc {
	id := f.ID()
	return func(ctx context.Context, name string, query url.Values) (*hls.Response, error) {
		get := func(name string) (*hls.Response, error) { return packaged(ctx, name, nil) }
		if segment, ok := hlsts.ParseSegment(name); ok {
			return c.load(ctx, id+name, nil, func() (*hls.Response, error) { return tsSegment(segment, get) })
		}
		source, ok := hlsts.PlaylistSource(name, plainName)
		if !ok {
			return packaged(ctx, name, query)
		}
		a, err := get(source)
		if err == nil && name == tsName && needsAAC(a, query) {
			name = aacPlainName
			a, err = packaged.withAAC()(ctx, source, nil)
		}
		if err != nil {
			return nil, err
		}
		return c.load(ctx, id+name, a.Pieces[0], func() (*hls.Response, error) { return tsPlaylist(a, f.Warn) })
	}
}

// needsAAC reports whether ts.m3u8 is asked for AAC, or cannot carry some audio of a multivariant playlist.
func needsAAC(source *hls.Response, query url.Values) bool {
	_, warning, err := hlsts.Playlist(source.Pieces[0])
	return warning != "" || err != nil || live.AudioCodec(query.Encode()) == live.AudioAAC
}

// awaitSegments waits until a variant of a multivariant playlist has three segments, as players expect (RFC 8216
// §6.3.3). If VLC 3 starts with two, it stalls at every segment.
func awaitSegments(ctx context.Context, playlist []byte, get respondFunc) {
	const minSegments, timeout, pollInterval = 3, 3 * time.Second, 100 * time.Millisecond
	variant := variantName.FindSubmatch(playlist)
	if variant == nil {
		return
	}
	for began := time.Now(); time.Since(began) < timeout; {
		a, err := get(ctx, "/"+string(variant[1]), nil)
		isShort := err == nil && bytes.Count(a.Pieces[0], []byte("#EXTINF:")) < minSegments
		if !isShort || !proxy.Sleep(ctx, pollInterval) {
			return
		}
	}
}

var variantName = regexp.MustCompile(`#EXT-X-STREAM-INF:.*\n([^?\n]+)`)

// load returns the result of convert, which it calls once for each key and source.
func (c tsCache) load(
	ctx context.Context, key string, source []byte, convert func() (*hls.Response, error),
) (*hls.Response, error) {
	for {
		f, err := c.files.Get(ctx, key, func(context.Context) (*tsFile, int64, error) {
			a, err := convert()
			if err != nil {
				return nil, 0, err
			}
			time.AfterFunc(max(a.Keeps, minTSTTL), func() { c.files.Remove(key) })
			return &tsFile{a, source}, int64(a.Size() + len(source)), nil
		})
		if err != nil {
			return nil, err
		}
		if bytes.Equal(f.source, source) {
			return f.Response, nil
		}
		c.files.RemoveIf(key, f)
	}
}

func tsPlaylist(source *hls.Response, warn func(string)) (*hls.Response, error) {
	text, warning, err := hlsts.Playlist(source.Pieces[0])
	if warning != "" {
		warn(warning)
	}
	return &hls.Response{Type: source.Type, Pieces: [][]byte{text}, Keeps: source.Keeps}, err
}

func tsSegment(s hlsts.Segment, get func(name string) (*hls.Response, error)) (*hls.Response, error) {
	var keeps time.Duration
	ts, err := s.Convert(func(name string) ([]byte, error) {
		a, err := get(name)
		if err != nil {
			return nil, err
		}
		keeps = a.Keeps
		return slices.Concat(a.Pieces...), nil
	})
	return &hls.Response{Type: hlsts.SegmentType, Pieces: [][]byte{ts}, Keeps: keeps}, err
}
