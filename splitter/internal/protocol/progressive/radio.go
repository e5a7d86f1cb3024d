package progressive

import (
	"cmp"
	"context"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"weir/proxy"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/format/icy"
	"weir/splitter/internal/format/radio"
	"weir/splitter/internal/live"
	"weir/splitter/internal/output/remux"
	"weir/splitter/internal/web"
)

// An icecastViewer receives only a feed's audio frames, as from an Icecast server, with ICY metadata if it requests
// that.
type icecastViewer struct {
	*httpViewer
	titles radio.ICYInterleaver
	title  *radio.NowPlayingTitle // of the last chunk
}

// serveRadio serves the feed's audio in the format that the URL's extension names. If the extension is part of the
// source's path, it need not be true: stations keep a mount name such as /live.mp3 when they change codecs.
func (s *server) serveRadio(w http.ResponseWriter, r *http.Request, f *live.Feed) {
	ext := proxy.ViewerFrom(r.Context()).Route.Suffix
	if f.Path == r.URL.Path {
		ext = cmp.Or(stationFormat(f, ext), ext)
	}
	s.serveAudio(w, r, f, ext)
}

// acceptsMount reports whether a request for a mount point is from a radio player, and should get audio. It is
// false for a browser, which wants the player page, unless the path has "/;": in SHOUTcast, that asks for the audio.
func acceptsMount(r *http.Request) bool {
	return !proxy.ViewerFrom(r.Context()).Peer && (!strings.Contains(r.Header.Get("Accept"), "text/html") ||
		r.Header["Icy-Metadata"] != nil || strings.Contains(r.URL.Path, web.MountSuffix))
}

// serveMount serves a station in its own format. It reports false for any other stream.
func (s *server) serveMount(w http.ResponseWriter, r *http.Request) bool {
	isStation := true
	return s.Router.WithFeed(func(w http.ResponseWriter, r *http.Request, f *live.Feed) {
		ext := stationFormat(f, "")
		if isStation = ext != ""; isStation {
			s.serveAudio(w, r, f, ext)
		}
	})(w, r) && isStation
}

// stationFormat returns the key in radio.Formats for a feed's first audio track, or preferred if a track has that
// format. It returns "" if the feed is not a radio station: it has video, or no audio in one of the formats.
func stationFormat(f *live.Feed, preferred string) (ext string) {
	for _, m := range f.ElementaryTracks() {
		if m.Type == "video" {
			return ""
		}
		for name, format := range radio.Formats {
			if (ext == "" || name == preferred) && format.Carries(&m) {
				ext = name
			}
		}
	}
	return ext
}

// serveAudio serves the feed's audio in the format radio.Formats[ext].
func (s *server) serveAudio(w http.ResponseWriter, r *http.Request, f *live.Feed, ext string) {
	serveStream(s, w, r, inLanguage(w, r, f, remux.Audio[ext]),
		func(of *httpViewer, packager *radio.Packager, first *radio.Chunk) (err error) {
			ctx, out := s.newRawWriter(w, r, radio.Formats[ext].Type)
			of.out = out
			defer func() { out.end(err == nil) }()
			x := &icecastViewer{httpViewer: of}
			if radio.Formats[ext].HasICYMetadata() {
				x.titles.Every = metaInt(r)
			}
			setICYHeaders(w.Header(), f.SDP, x.titles.Every)
			if r.Method != http.MethodHead {
				err = streamChunks(ctx, of, packager, first, func(p *radio.Chunk) error { return x.writeChunk(ctx, p) })
			}
			return err
		})
}

// The bytes of audio between two ICY metadata blocks. A client may choose a value within these limits.
const (
	defaultMetaInt = 16000
	minMetaInt     = 1000
	maxMetaInt     = 1 << 20
)

// metaInt returns the ICY metadata interval for a request, or 0 if it wants no metadata.
func metaInt(r *http.Request) int {
	if r.Header.Get("Icy-Metadata") != "1" {
		return 0
	}
	n, err := strconv.Atoi(r.Header.Get("Icy-Metaint"))
	if err != nil {
		return defaultMetaInt
	}
	return min(max(n, minMetaInt), maxMetaInt)
}

// setICYHeaders describes the station. The names are lower case, since some old players match them exactly.
func setICYHeaders(h http.Header, desc *sdp.Session, metaInterval int) {
	h.Set("Access-Control-Expose-Headers", "*")
	for name, value := range icy.StationHeaders(desc) {
		h[name] = []string{value}
	}
	if name := desc.Name(); name != "" {
		h["icy-name"] = []string{name}
	}
	if rate := desc.BitRate(); rate > 0 {
		h["icy-br"] = []string{strconv.Itoa(rate / 1000)}
	}
	if metaInterval > 0 {
		h["icy-metaint"] = []string{strconv.Itoa(metaInterval)}
	}
}

// interleaveBuffers hold a chunk while ICY metadata is inserted.
var interleaveBuffers = sync.Pool{New: func() any { return new([]byte) }}

func (x *icecastViewer) writeChunk(ctx context.Context, p *radio.Chunk) error {
	if p.Header != nil && p.Title != x.title {
		if err := x.write(ctx, p.Header); err != nil {
			return err
		}
	}
	x.title = p.Title
	b := p.Bytes
	if x.titles.Due(len(b)) {
		buf := interleaveBuffers.Get().(*[]byte)
		defer interleaveBuffers.Put(buf)
		*buf = x.titles.Append((*buf)[:0], b, p.Title)
		b = *buf
	} else {
		x.titles.Pass(b)
	}
	return x.write(ctx, b)
}
