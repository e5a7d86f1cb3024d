//go:build e2e

package bench

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"weir/cmd/weir/internal/harness"
)

// chromiumHeader is what hls.js sends from a page on another site.
var chromiumHeader = []headerField{
	{"sec-ch-ua-platform", `"Linux"`},
	{"User-Agent", "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) " +
		"Chrome/140.0.0.0 Safari/537.36"},
	{"sec-ch-ua", `"Not=A?Brand";v="24", "Chromium";v="140"`},
	{"sec-ch-ua-mobile", "?0"},
	{"Accept", "*/*"},
	{"Origin", "https://tv.example"},
	{"Sec-Fetch-Site", "cross-site"},
	{"Sec-Fetch-Mode", "cors"},
	{"Sec-Fetch-Dest", "empty"},
	{"Referer", "https://tv.example/"},
	{"Accept-Encoding", "gzip, deflate, br, zstd"},
	{"Accept-Language", "en-US,en;q=0.9"},
}

// renditionURI matches the media playlists in a multivariant playlist.
var renditionURI = regexp.MustCompile(`(?m)^(?:#EXT-X-MEDIA:.*URI="|#EXT-X-STREAM-INF:.*\n)([^"\n]+)`)

// A pacedViewer is a model of hls.js with a full buffer.
type pacedViewer struct {
	client *browserClient
	edge   *audienceEdge
	id     int
	stream modelStream
	header []headerField
	tracks int

	manifest string // see audienceRow
}

func (r audienceRow) newViewer(e *audienceEdge, id int) *pacedViewer {
	from := viewerAddr(id)
	header := slices.Clone(chromiumHeader)
	if r.transport == overProxy {
		ip := from.IP.To4()
		header = append(header, headerField{"X-Forwarded-For", net.IPv4(198, 18, ip[2], ip[3]).String()},
			headerField{"X-Forwarded-Proto", "https"})
	}
	if r.hasVia {
		header = append(header, headerField{"Via", "1.1 lb"})
	}
	client := &browserClient{from: from, to: e.addr, transport: r.transport, idle: make(chan *http1Conn, 6)}
	return &pacedViewer{client: client, edge: e, id: id, stream: r.stream, header: header, manifest: r.manifest}
}

// play plays all tracks until ctx is done or a request fails.
func (v *pacedViewer) play(ctx context.Context) error {
	defer v.client.reader.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if v.stream.isVOD {
		return v.playTitles(ctx)
	}
	if v.manifest != "" {
		return v.refresh(ctx, modelFolder(v.id)+v.manifest)
	}
	playlists, err := v.open(ctx, v.id%max(v.stream.channels, 1))
	if err != nil {
		return err
	}
	v.tracks = len(playlists)
	var tracks sync.WaitGroup
	for _, playlist := range playlists {
		tracks.Go(func() { cancel(v.playTrack(ctx, playlist)) })
	}
	tracks.Wait()
	return context.Cause(ctx)
}

// refresh fetches a manifest once per segment.
func (v *pacedViewer) refresh(ctx context.Context, target string) error {
	for due := time.Now(); harness.SleepUntil(ctx, due); due = due.Add(v.stream.segment) {
		if _, err := v.fetch(ctx, target, nil, io.Discard); err != nil {
			return err
		}
		v.edge.played.Add(int64(v.stream.segment))
	}
	return ctx.Err()
}

// open returns the request targets of a channel's media playlists.
func (v *pacedViewer) open(ctx context.Context, channel int) (playlists []string, err error) {
	target := v.edge.playlist(v.id, channel)
	text, _, err := v.fetchPlaylist(ctx, target, nil)
	for _, match := range renditionURI.FindAllStringSubmatch(text, -1) {
		playlists = append(playlists, resolveURI(target, match[1]))
	}
	if err == nil && playlists == nil {
		err = fmt.Errorf("%s lists no media playlist", target)
	}
	return playlists, err
}

// playTitles plays one VOD title after another. The most popular tenth of them gets a third of the plays.
func (v *pacedViewer) playTitles(ctx context.Context) error {
	random := rand.New(rand.NewPCG(2, uint64(v.id)))
	for first := random.IntN(v.stream.window); ; first = 0 {
		title := int(math.Pow(random.Float64(), 2) * float64(v.stream.channels))
		if err := v.playTitle(ctx, title, first, v.stream.segment); err != nil {
			return err
		}
	}
}

// playTitle fetches the segments of a title's only track, from the one with the index first, at an interval.
func (v *pacedViewer) playTitle(ctx context.Context, title, first int, interval time.Duration) error {
	playlists, err := v.open(ctx, title)
	if err != nil {
		return err
	}
	text, _, err := v.fetchPlaylist(ctx, playlists[0], nil)
	if err != nil {
		return err
	}
	files, _ := filesAfter(text, listedFile{})
	due := time.Now()
	for _, f := range files[first:] {
		if _, err := v.fetch(ctx, resolveURI(playlists[0], f.uri), nil, io.Discard); err != nil {
			return err
		}
		v.edge.played.Add(int64(f.duration))
		due = due.Add(interval)
		harness.SleepUntil(ctx, due)
	}
	return ctx.Err()
}

// playTrack fetches what is new in a playlist. It reloads the playlist once per segment, or twice if it is unchanged.
// With LL-HLS, it uses blocking reloads, and ignores the preload hint as hls.js does.
func (v *pacedViewer) playTrack(ctx context.Context, playlist string) error {
	var conditions []headerField
	var last listedFile
	target := playlist
	for due := time.Now(); harness.SleepUntil(ctx, due); {
		text, header, err := v.fetchPlaylist(ctx, target, conditions)
		if err != nil {
			return err
		}
		if text != "" {
			conditions = conditionsFor(header)
		}
		files, blockingQuery := filesAfter(text, last)
		if len(files) == 0 {
			due = time.Now().Add(max(last.duration/2, 100*time.Millisecond))
			continue
		}
		if last.uri == "" {
			files = files[len(files)-1:]
		}
		for _, last = range files {
			if _, err := v.fetch(ctx, resolveURI(playlist, last.uri), nil, io.Discard); err != nil {
				return err
			}
			v.edge.played.Add(int64(last.duration) / int64(v.tracks))
		}
		if blockingQuery == "" {
			due = due.Add(last.duration)
			continue
		}
		path, query, _ := strings.Cut(playlist, "?")
		target = path + "?" + strings.TrimPrefix(query+"&"+blockingQuery, "&")
		conditions = nil // the browser has no copy of a new URL
	}
	return ctx.Err()
}

func (v *pacedViewer) fetch(ctx context.Context, target string, more []headerField, to io.Writer) (http.Header, error) {
	x := &exchange{target: target, request: slices.Concat(v.header, more), body: to}
	if err := v.client.get(ctx, x); err != nil {
		return nil, fmt.Errorf("get %s: %w", target, err)
	}
	if x.status != http.StatusOK && x.status != http.StatusNotModified {
		return nil, fmt.Errorf("get %s: status %d", target, x.status)
	}
	return x.response, nil
}

// fetchPlaylist returns an empty text after a 304.
func (v *pacedViewer) fetchPlaylist(ctx context.Context, target string, conditions []headerField,
) (string, http.Header, error) {
	var body bytes.Buffer
	header, err := v.fetch(ctx, target, conditions, &body)
	if err != nil {
		return "", nil, err
	}
	if body.Len() == 0 || header.Get("Content-Encoding") == "" {
		return body.String(), header, nil
	}
	z, err := gzip.NewReader(&body)
	if err != nil {
		return "", nil, err
	}
	text, err := io.ReadAll(z)
	return string(text), header, err
}

// conditionsFor returns the fields with which a browser validates its copy of a response.
func conditionsFor(h http.Header) []headerField {
	all := []headerField{{"If-None-Match", h.Get("Etag")}, {"If-Modified-Since", h.Get("Last-Modified")}}
	return slices.DeleteFunc(all, func(f headerField) bool { return f.value == "" })
}

// resolveURI returns the request target for a URI in the playlist at base. An invalid URI is left to fail at the edge.
func resolveURI(base, uri string) string {
	path, _, _ := strings.Cut(base, "?")
	u, err := (&url.URL{Path: path}).Parse(uri)
	if err != nil {
		return uri
	}
	return u.RequestURI()
}

// A listedFile is a segment or a part in a media playlist.
type listedFile struct {
	msn, part int
	uri       string
	duration  time.Duration
}

func (f listedFile) isAfter(last listedFile) bool {
	if f.msn != last.msn {
		return f.msn > last.msn
	}
	return f.part > last.part || last.uri == ""
}

// filesAfter returns the segments that follow last in a media playlist. For LL-HLS, it returns parts instead, and the
// query that waits for the next one.
func filesAfter(playlist string, last listedFile) (files []listedFile, blockingQuery string) {
	hasParts := strings.Contains(playlist, "#EXT-X-PART-INF:")
	var next listedFile
	add := func(uri, seconds string) {
		if next.isAfter(last) {
			next.uri = uri
			next.duration, _ = time.ParseDuration(seconds + "s") // an invalid one counts as no media
			files = append(files, next)
		}
	}
	var seconds string
	for line := range strings.SplitSeq(strings.TrimSpace(playlist), "\n") {
		switch name, value, _ := strings.Cut(line, ":"); {
		case name == "#EXT-X-MEDIA-SEQUENCE":
			next.msn, _ = strconv.Atoi(value)
		case name == "#EXT-X-PART":
			add(attributeOf(value, "URI"), attributeOf(value, "DURATION"))
			next.part++
		case name == "#EXTINF":
			seconds, _, _ = strings.Cut(value, ",")
		case line != "" && line[0] != '#':
			if !hasParts {
				add(line, seconds)
			}
			next = listedFile{msn: next.msn + 1}
		}
	}
	if hasParts {
		blockingQuery = fmt.Sprintf("_HLS_msn=%d&_HLS_part=%d", next.msn, next.part)
	}
	return files, blockingQuery
}

// attributeOf returns a value without commas from an attribute list.
func attributeOf(list, name string) string {
	_, rest, _ := strings.Cut(list, name+"=")
	value, _, _ := strings.Cut(rest, ",")
	return strings.Trim(value, `"`)
}
