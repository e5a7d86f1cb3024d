package hls

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"time"

	"golang.org/x/sync/semaphore"

	"weir/proxy/playlist"
	"weir/proxy/textfile"
	"weir/splitter/internal/fetch"
	"weir/splitter/internal/live"
)

const (
	// holdBack is how many segments before the end of a live playlist playback starts (RFC 8216 §6.3.3).
	holdBack = 3
	// maxSegmentBytes is the largest segment that is read: ten seconds at 25 Mbit/s. maxBufferedBytes limits the memory
	// of one playlist, for the segment that plays and those that follow.
	maxSegmentBytes, maxBufferedBytes = 32 << 20, 2 * maxSegmentBytes
	// maxKeyBytes limits the size of the response to a request for an AES key. Some servers send a login page instead
	// of the key.
	maxKeyBytes = 1 << 20
)

// A playlistFollower reloads a live media playlist, and downloads its segments in order.
type playlistFollower struct {
	client        *fetch.Client
	configuredURL *url.URL // before redirects
	currentURL    *url.URL // after redirects
	latest        *playlist.HLS
	next          uint64 // media sequence number of the next segment to download
	delivered     uint64 // media sequence number after the last segment that was delivered completely
	isOptional    bool   // the source continues without it, so it is retried forever

	budget   *semaphore.Weighted // bytes of segments in memory
	recycled chan []byte         // the buffer of a delivered segment, for reuse
	init     cachedInitSegment
	keyCache cachedAESKey
}

func newPlaylistFollower(w *fetch.Client) *playlistFollower {
	return &playlistFollower{client: w, budget: semaphore.NewWeighted(maxBufferedBytes), recycled: make(chan []byte, 1)}
}

// A segment is a downloaded and decrypted media segment.
type segment struct {
	init          []byte // the EXT-X-MAP section, or nil
	data          []byte
	next          uint64 // the media sequence number after this segment
	duration      time.Duration
	discontinuity bool  // it follows EXT-X-DISCONTINUITY
	size          int64 // its share of the budget
}

// A cachedInitSegment is the last EXT-X-MAP section that was downloaded.
type cachedInitSegment struct {
	of   playlist.Range
	data []byte
}

// supportedCodecs matches a CODECS attribute that lists only codecs a flow can carry. An empty attribute matches too.
var supportedCodecs = regexp.MustCompile(`(?i)^(\s*(avc[13]|hvc1|hev1|mp4a|ac-3|opus)[^,]*(,|$))*$`)

// isBetterVariant reports whether a is preferred to b: by supported codecs first, then by bandwidth.
func isBetterVariant(a, b *playlist.Variant) bool {
	if one, other := supportedCodecs.MatchString(a.Codecs), supportedCodecs.MatchString(b.Codecs); one != other {
		return one
	}
	return a.Bandwidth > b.Bandwidth
}

// selectVariant switches from a multivariant playlist to its best variant. It returns the follower of that variant's
// audio rendition, or nil if there is none.
func (l *playlistFollower) selectVariant(ctx context.Context) (audio *playlistFollower, err error) {
	var best playlist.Variant
	for _, v := range l.latest.Variants {
		if !v.IFrames && !v.Rendition && (best.URI == "" || isBetterVariant(&v, &best)) {
			best = v
		}
	}
	if audioURI := l.latest.AudioURI(&best); audioURI != "" {
		audio = newPlaylistFollower(l.client)
		if err = audio.setURL(l.currentURL, audioURI); err != nil {
			return nil, err
		}
	}
	if err = l.setURL(l.currentURL, best.URI); err != nil {
		return nil, err
	}
	return audio, l.load(ctx)
}

// setURL sets the playlist's URL to uri, resolved against that of the multivariant playlist.
func (l *playlistFollower) setURL(in *url.URL, uri string) error {
	u, err := in.Parse(uri)
	if err != nil {
		return errNoURL
	}
	l.configuredURL, l.currentURL = u, u
	return nil
}

var errNoURL = errors.New("the playlist contains an invalid URL")

// firstSegment downloads the first available segment whose media sequence number is at least from.
func (l *playlistFollower) firstSegment(ctx context.Context, from uint64) (s *segment, err error) {
	switch {
	case l.latest.Multivariant || len(l.latest.Segments) == 0:
		return nil, errNoSegments
	case l.latest.Stored:
		return nil, live.BadSourcef("the playlist is VOD (EXT-X-ENDLIST), not live; serve it with -vod")
	}
	l.next = max(l.latest.First(), from)
	for l.hasNext() {
		var why error
		if s, why = l.withBudget(ctx, l.fetchSegment); why == nil {
			return s, nil
		}
		err = cmp.Or(err, why)
		l.next++
	}
	return nil, cmp.Or(err, errNoSegments)
}

// startSequence returns the media sequence number at which playback starts.
func (l *playlistFollower) startSequence() uint64 {
	return l.latest.Next() - min(holdBack, uint64(len(l.latest.Segments)))
}

// durationFrom returns the time from the start of a listed segment to the end of the playlist.
func (l *playlistFollower) durationFrom(from uint64) (d time.Duration) {
	for _, s := range l.latest.Segments[from-l.latest.First():] {
		d += s.Length
	}
	return d
}

// sequenceBefore returns the media sequence number of the last segment that starts at least d before the end of the
// playlist. If the playlist is shorter than d, it returns that of the first segment.
func (l *playlistFollower) sequenceBefore(d time.Duration) uint64 {
	n := l.latest.Next()
	for ; d > 0 && n > l.latest.First(); n-- {
		d -= l.latest.Segments[n-1-l.latest.First()].Length
	}
	return n
}

// hasNext skips segments marked EXT-X-GAP, and reports whether another segment is listed.
func (l *playlistFollower) hasNext() bool {
	for l.next < l.latest.Next() && l.latest.Segments[l.next-l.latest.First()].Gap {
		l.next++
	}
	return l.next < l.latest.Next()
}

// load reloads the playlist from its last location. After a failure, the next load starts at the configured URL again,
// since a redirect target may have expired.
func (l *playlistFollower) load(ctx context.Context) error {
	res, err := l.client.Get(ctx, l.currentURL, nil)
	if err == nil {
		err = l.read(res, res.Body)
	}
	if err != nil {
		l.currentURL = l.configuredURL
	}
	return err
}

var errNoSegments = live.BadSourcef("the playlist has no segments")

// read parses a playlist. An invalid or empty one leaves the previous one in place, because some servers send an empty
// file while it is being written.
func (l *playlistFollower) read(res *http.Response, body io.Reader) error {
	defer res.Body.Close()
	text, err := textfile.Read(body, playlist.MaxSize)
	if err != nil {
		return err
	}
	now, err := playlist.ReadHLS(text)
	if err != nil {
		return live.BadSourcef("%w", err)
	}
	if l.latest != nil && len(now.Segments) == 0 {
		return errNoSegments
	}
	l.currentURL, l.latest = res.Request.URL, now
	return nil
}

// withBudget reserves maxSegmentBytes of the playlist's memory budget, waiting if necessary, and calls get. It then
// returns the unused part to the budget; release returns the rest.
func (l *playlistFollower) withBudget(
	ctx context.Context, get func(context.Context) (*segment, error),
) (*segment, error) {
	if err := l.budget.Acquire(ctx, maxSegmentBytes); err != nil {
		return nil, err
	}
	s, err := get(ctx)
	left := int64(maxSegmentBytes)
	if err == nil {
		s.size = min(int64(len(s.data)), left)
		left -= s.size
	}
	l.budget.Release(left)
	return s, err
}

// fetchSegment downloads the next segment, which must be listed.
func (l *playlistFollower) fetchSegment(ctx context.Context) (*segment, error) {
	s := l.latest.Segments[l.next-l.latest.First()]
	if s.Break {
		l.keyCache = cachedAESKey{} // some encoders reuse the key's URI after a restart
	}
	head, err := l.fetchInit(ctx, &s)
	if err != nil {
		return nil, err
	}
	var memory []byte
	select {
	case memory = <-l.recycled:
	default:
	}
	data, err := l.fetchDecrypted(ctx, s.Range, s.Locks, memory)
	if err != nil {
		return nil, err
	}
	l.next++
	return &segment{init: head, data: data, next: l.next, duration: s.Length, discontinuity: s.Break}, nil
}

// fetchInit returns a segment's EXT-X-MAP section. It is downloaded again only when it changes, or after a
// discontinuity.
func (l *playlistFollower) fetchInit(ctx context.Context, s *playlist.MediaSegment) (b []byte, err error) {
	if s.Init < 0 {
		return nil, nil
	}
	of := l.latest.Inits[s.Init]
	if l.init.data == nil || l.init.of != of || s.Break {
		if b, err = l.fetchDecrypted(ctx, of, s.InitLocks, nil); err != nil {
			return nil, err
		}
		l.init = cachedInitSegment{of, b}
	}
	return l.init.data, nil
}

// fetchDecrypted downloads a file or byte range of the playlist, and decrypts it. It reads into the buffer memory if
// that is large enough.
func (l *playlistFollower) fetchDecrypted(
	ctx context.Context, r playlist.Range, keys []playlist.EncryptionKey, memory []byte,
) ([]byte, error) {
	key, err := clearKey(keys)
	if err != nil {
		return nil, err
	}
	b, err := l.fetch(ctx, r, maxSegmentBytes, memory)
	if err != nil || key == nil {
		return b, err
	}
	return l.decrypt(ctx, b, key)
}

func (l *playlistFollower) fetch(ctx context.Context, r playlist.Range, limit int64, memory []byte) ([]byte, error) {
	u, err := l.currentURL.Parse(r.URI)
	if err != nil {
		return nil, errNoURL
	}
	fields := http.Header{}
	if r.Size > 0 {
		fields.Set("Range", fmt.Sprintf("bytes=%d-%d", r.Offset, r.Offset+r.Size-1))
	}
	res, err := l.client.Get(ctx, u, fields)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	body, size := io.Reader(res.Body), cmp.Or(r.Size, res.ContentLength)
	if r.Size > 0 && res.StatusCode == http.StatusOK { // the server ignores Range, and sends the whole file
		if _, err := io.CopyN(io.Discard, body, r.Offset); err != nil {
			return nil, fmt.Errorf("skip to a byte range: %w", err)
		}
		body = io.LimitReader(body, r.Size)
	}
	return readAll(body, size, limit, memory)
}

var errTooLarge = errors.New("too large")

// readAll reads at most limit bytes, into memory if that is large enough. The declared size is only a hint for the
// allocation.
func readAll(body io.Reader, size, limit int64, memory []byte) ([]byte, error) {
	if room := min(max(size, 0), limit) + bytes.MinRead; int64(cap(memory)) < room {
		memory = make([]byte, 0, room)
	}
	b := bytes.NewBuffer(memory[:0])
	if size <= limit {
		if _, err := b.ReadFrom(io.LimitReader(body, limit+1)); err != nil {
			return nil, err
		}
		size = int64(b.Len())
	}
	if size > limit {
		return nil, fmt.Errorf("%w: the limit is %d MiB", errTooLarge, limit>>20)
	}
	return b.Bytes(), nil
}
