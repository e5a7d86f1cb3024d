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
	// behind is how many segments before the end of a playlist a player begins (RFC 8216 §6.3.3).
	holdBack = 3
	// maxSegment is the largest one that is read, in bytes: 25 Mbit/s for ten seconds. maxHeld is how much of a playlist is in memory: what
	// is being given, and what comes next.
	maxSegmentBytes, maxBufferedBytes = 32 << 20, 2 * maxSegmentBytes
	// maxKey is the largest key that is read: some servers send a page to log in.
	maxKeyBytes = 1 << 20
)

// A list is a live playlist of HLS whose segments are got one after the other.
type playlistFollower struct {
	client        *fetch.Client
	configuredURL *url.URL // what was asked for
	currentURL    *url.URL // where that led to
	latest        *playlist.HLS
	next          uint64 // the number of the segment to come
	delivered     uint64 // the number behind the last segment that was given whole
	isOptional    bool   // the source goes on without it: it is asked for until it is back

	budget   *semaphore.Weighted // bytes of segments
	recycled chan []byte         // memory of segments that have been given, for others
	init     cachedInit
	keyCache cachedKey
}

func newPlaylistFollower(w *fetch.Client) *playlistFollower {
	return &playlistFollower{client: w, budget: semaphore.NewWeighted(maxBufferedBytes), recycled: make(chan []byte, 1)}
}

// A segment is as players get it: whole, and decrypted.
type segment struct {
	init          []byte // what stands before it (EXT-X-MAP); nil: nothing
	data          []byte
	next          uint64 // the number behind it
	duration      time.Duration
	discontinuity bool  // the encoder has begun anew with it
	size          int64 // that it has of what is held
}

// A header is the last one that segments had.
type cachedInit struct {
	of   playlist.Range
	data []byte
}

// codecs are those that a flow carries, as playlists name them. What says nothing may have any.
var supportedCodecs = regexp.MustCompile(`(?i)^(\s*(avc[13]|hvc1|hev1|mp4a|ac-3|opus)[^,]*(,|$))*$`)

// better reports whether one variant is to be taken rather than another: it can be carried, or has the higher bit rate.
func isBetterVariant(a, b *playlist.Variant) bool {
	if one, other := supportedCodecs.MatchString(a.Codecs), supportedCodecs.MatchString(b.Codecs); one != other {
		return one
	}
	return a.Bandwidth > b.Bandwidth
}

// vary goes on with the best variant of a multivariant playlist. Its sound may have a playlist of its own; nil: it has none.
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

// name says where the playlist is, as another one has it.
func (l *playlistFollower) setURL(in *url.URL, uri string) error {
	u, err := in.Parse(uri)
	if err != nil {
		return errNoURL
	}
	l.configuredURL, l.currentURL = u, u
	return nil
}

var errNoURL = errors.New("a name in the playlist is no URL")

// begin gets the first segment for a player, from a number on. Those that are not to be had are passed over.
func (l *playlistFollower) firstSegment(ctx context.Context, from uint64) (s *segment, err error) {
	switch {
	case l.latest.Multivariant || len(l.latest.Segments) == 0:
		return nil, errNoSegments
	case l.latest.Stored:
		return nil, live.BadSourcef("the playlist has an end: only live ones are sources")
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

// start is the number of the segment with which a player begins.
func (l *playlistFollower) startSequence() uint64 {
	return l.latest.Next() - min(holdBack, uint64(len(l.latest.Segments)))
}

// left is how long a playlist goes on from a segment that it lists.
func (l *playlistFollower) durationFrom(from uint64) (d time.Duration) {
	for _, s := range l.latest.Segments[from-l.latest.First():] {
		d += s.Length
	}
	return d
}

// before is the number of the segment that begins so long before the end, or earlier.
func (l *playlistFollower) sequenceBefore(d time.Duration) uint64 {
	n := l.latest.Next()
	for ; d > 0 && n > l.latest.First(); n-- {
		d -= l.latest.Segments[n-1-l.latest.First()].Length
	}
	return n
}

// listed reports whether the next segment is to be had. Those that are said to be missing are passed over.
func (l *playlistFollower) hasNext() bool {
	for l.next < l.latest.Next() && l.latest.Segments[l.next-l.latest.First()].Gap {
		l.next++
	}
	return l.next < l.latest.Next()
}

// load asks for the playlist as it is now, at the server that had it before. Where that was good for a while only, the next request
// is led elsewhere.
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

// read takes a playlist. What is none, or lists nothing, leaves the one before: some are empty while they are written.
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

// inRoom gets a segment when there is room for the largest one. The room that it takes is given back when it has been given.
func (l *playlistFollower) withBudget(ctx context.Context, get func(context.Context) (*segment, error)) (*segment, error) {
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

// segment gets the next one, which is listed.
func (l *playlistFollower) fetchSegment(ctx context.Context) (*segment, error) {
	s := l.latest.Segments[l.next-l.latest.First()]
	if s.Break {
		l.keyCache = cachedKey{} // some encoders keep the name of a key when they begin anew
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

// head is what stands before a segment. It is asked for once, and again when the encoder has begun anew.
func (l *playlistFollower) fetchInit(ctx context.Context, s *playlist.MediaSegment) (b []byte, err error) {
	if s.Init < 0 {
		return nil, nil
	}
	of := l.latest.Inits[s.Init]
	if l.init.data == nil || l.init.of != of || s.Break {
		if b, err = l.fetchDecrypted(ctx, of, s.InitLocks, nil); err != nil {
			return nil, err
		}
		l.init = cachedInit{of, b}
	}
	return l.init.data, nil
}

// get asks for a file that the playlist names, or a part of one, and decrypts it. It may use some memory for that.
func (l *playlistFollower) fetchDecrypted(ctx context.Context, r playlist.Range, keys []playlist.EncryptionKey, memory []byte) ([]byte, error) {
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
	if r.Size > 0 && res.StatusCode == http.StatusOK { // the server knows no ranges, and sends the whole file
		if _, err := io.CopyN(io.Discard, body, r.Offset); err != nil {
			return nil, fmt.Errorf("a part of a file: %w", err)
		}
		body = io.LimitReader(body, r.Size)
	}
	return readAll(body, size, limit, memory)
}

var errTooLarge = errors.New("too large")

// readAll takes memory once for what says its size, which may be wrong, or uses what there is.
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
		return nil, fmt.Errorf("%w: more than the %d MiB that are read", errTooLarge, limit>>20)
	}
	return b.Bytes(), nil
}
