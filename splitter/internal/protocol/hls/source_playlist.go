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
	behind = 3
	// maxSegment is the largest one that is read, in bytes: 25 Mbit/s for ten seconds. maxHeld is how much of a playlist is in memory: what
	// is being given, and what comes next.
	maxSegment, maxHeld = 32 << 20, 2 * maxSegment
	// maxKey is the largest key that is read: some servers send a page to log in.
	maxKey = 1 << 20
)

// A list is a live playlist of HLS whose segments are got one after the other.
type list struct {
	web   *fetch.Client
	named *url.URL // what was asked for
	at    *url.URL // where that led to
	now   *playlist.HLS
	next  uint64 // the number of the segment to come
	given uint64 // the number behind the last segment that was given whole
	spare bool   // the source goes on without it: it is asked for until it is back

	held   *semaphore.Weighted // bytes of segments
	old    chan []byte         // memory of segments that have been given, for others
	header header
	secret secret
}

func newList(w *fetch.Client) *list {
	return &list{web: w, held: semaphore.NewWeighted(maxHeld), old: make(chan []byte, 1)}
}

// A segment is as players get it: whole, and decrypted.
type segment struct {
	head   []byte // what stands before it (EXT-X-MAP); nil: nothing
	data   []byte
	next   uint64 // the number behind it
	lasts  time.Duration
	breaks bool  // the encoder has begun anew with it
	size   int64 // that it has of what is held
}

// A header is the last one that segments had.
type header struct {
	of   playlist.Range
	data []byte
}

// codecs are those that a flow carries, as playlists name them. What says nothing may have any.
var codecs = regexp.MustCompile(`(?i)^(\s*(avc[13]|hvc1|hev1|mp4a|ac-3|opus)[^,]*(,|$))*$`)

// better reports whether one variant is to be taken rather than another: it can be carried, or has the higher bit rate.
func better(a, b *playlist.Variant) bool {
	if one, other := codecs.MatchString(a.Codecs), codecs.MatchString(b.Codecs); one != other {
		return one
	}
	return a.Bandwidth > b.Bandwidth
}

// vary goes on with the best variant of a multivariant playlist. Its sound may have a playlist of its own; nil: it has none.
func (l *list) vary(ctx context.Context) (sound *list, err error) {
	var best playlist.Variant
	for _, v := range l.now.Variants {
		if !v.IFrames && !v.Rendition && (best.URI == "" || better(&v, &best)) {
			best = v
		}
	}
	if heard := l.now.AudioURI(&best); heard != "" {
		sound = newList(l.web)
		if err = sound.name(l.at, heard); err != nil {
			return nil, err
		}
	}
	if err = l.name(l.at, best.URI); err != nil {
		return nil, err
	}
	return sound, l.load(ctx)
}

// name says where the playlist is, as another one has it.
func (l *list) name(in *url.URL, uri string) error {
	u, err := in.Parse(uri)
	if err != nil {
		return errNoURL
	}
	l.named, l.at = u, u
	return nil
}

var errNoURL = errors.New("a name in the playlist is no URL")

// begin gets the first segment for a player, from a number on. Those that are not to be had are passed over.
func (l *list) begin(ctx context.Context, from uint64) (s *segment, err error) {
	switch {
	case l.now.Multivariant || len(l.now.Segments) == 0:
		return nil, errNoSegments
	case l.now.Stored:
		return nil, live.BadSourcef("the playlist has an end: only live ones are sources")
	}
	l.next = max(l.now.First(), from)
	for l.listed() {
		var why error
		if s, why = l.inRoom(ctx, l.segment); why == nil {
			return s, nil
		}
		err = cmp.Or(err, why)
		l.next++
	}
	return nil, cmp.Or(err, errNoSegments)
}

// start is the number of the segment with which a player begins.
func (l *list) start() uint64 {
	return l.now.Next() - min(behind, uint64(len(l.now.Segments)))
}

// left is how long a playlist goes on from a segment that it lists.
func (l *list) left(from uint64) (d time.Duration) {
	for _, s := range l.now.Segments[from-l.now.First():] {
		d += s.Length
	}
	return d
}

// before is the number of the segment that begins so long before the end, or earlier.
func (l *list) before(d time.Duration) uint64 {
	n := l.now.Next()
	for ; d > 0 && n > l.now.First(); n-- {
		d -= l.now.Segments[n-1-l.now.First()].Length
	}
	return n
}

// listed reports whether the next segment is to be had. Those that are said to be missing are passed over.
func (l *list) listed() bool {
	for l.next < l.now.Next() && l.now.Segments[l.next-l.now.First()].Gap {
		l.next++
	}
	return l.next < l.now.Next()
}

// load asks for the playlist as it is now, at the server that had it before. Where that was good for a while only, the next request
// is led elsewhere.
func (l *list) load(ctx context.Context) error {
	res, err := l.web.Get(ctx, l.at, nil)
	if err == nil {
		err = l.read(res, res.Body)
	}
	if err != nil {
		l.at = l.named
	}
	return err
}

var errNoSegments = live.BadSourcef("the playlist has no segments")

// read takes a playlist. What is none, or lists nothing, leaves the one before: some are empty while they are written.
func (l *list) read(res *http.Response, body io.Reader) error {
	defer res.Body.Close()
	text, err := textfile.Read(body, playlist.MaxSize)
	if err != nil {
		return err
	}
	now, err := playlist.ReadHLS(text)
	if err != nil {
		return live.BadSourcef("%w", err)
	}
	if l.now != nil && len(now.Segments) == 0 {
		return errNoSegments
	}
	l.at, l.now = res.Request.URL, now
	return nil
}

// inRoom gets a segment when there is room for the largest one. The room that it takes is given back when it has been given.
func (l *list) inRoom(ctx context.Context, get func(context.Context) (*segment, error)) (*segment, error) {
	if err := l.held.Acquire(ctx, maxSegment); err != nil {
		return nil, err
	}
	s, err := get(ctx)
	left := int64(maxSegment)
	if err == nil {
		s.size = min(int64(len(s.data)), left)
		left -= s.size
	}
	l.held.Release(left)
	return s, err
}

// segment gets the next one, which is listed.
func (l *list) segment(ctx context.Context) (*segment, error) {
	s := l.now.Segments[l.next-l.now.First()]
	if s.Break {
		l.secret = secret{} // some encoders keep the name of a key when they begin anew
	}
	head, err := l.head(ctx, &s)
	if err != nil {
		return nil, err
	}
	var memory []byte
	select {
	case memory = <-l.old:
	default:
	}
	data, err := l.get(ctx, s.Range, s.Locks, memory)
	if err != nil {
		return nil, err
	}
	l.next++
	return &segment{head: head, data: data, next: l.next, lasts: s.Length, breaks: s.Break}, nil
}

// head is what stands before a segment. It is asked for once, and again when the encoder has begun anew.
func (l *list) head(ctx context.Context, s *playlist.MediaSegment) (b []byte, err error) {
	if s.Init < 0 {
		return nil, nil
	}
	of := l.now.Inits[s.Init]
	if l.header.data == nil || l.header.of != of || s.Break {
		if b, err = l.get(ctx, of, s.InitLocks, nil); err != nil {
			return nil, err
		}
		l.header = header{of, b}
	}
	return l.header.data, nil
}

// get asks for a file that the playlist names, or a part of one, and decrypts it. It may use some memory for that.
func (l *list) get(ctx context.Context, r playlist.Range, keys []playlist.EncryptionKey, memory []byte) ([]byte, error) {
	key, err := keyOf(keys)
	if err != nil {
		return nil, err
	}
	b, err := l.fetch(ctx, r, maxSegment, memory)
	if err != nil || key == nil {
		return b, err
	}
	return l.open(ctx, b, key)
}

func (l *list) fetch(ctx context.Context, r playlist.Range, most int64, memory []byte) ([]byte, error) {
	u, err := l.at.Parse(r.URI)
	if err != nil {
		return nil, errNoURL
	}
	fields := http.Header{}
	if r.Size > 0 {
		fields.Set("Range", fmt.Sprintf("bytes=%d-%d", r.Offset, r.Offset+r.Size-1))
	}
	res, err := l.web.Get(ctx, u, fields)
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
	return readAll(body, size, most, memory)
}

var errLarge = errors.New("too large")

// readAll takes memory once for what says its size, which may be wrong, or uses what there is.
func readAll(body io.Reader, size, most int64, memory []byte) ([]byte, error) {
	if room := min(max(size, 0), most) + bytes.MinRead; int64(cap(memory)) < room {
		memory = make([]byte, 0, room)
	}
	b := bytes.NewBuffer(memory[:0])
	if size <= most {
		if _, err := b.ReadFrom(io.LimitReader(body, most+1)); err != nil {
			return nil, err
		}
		size = int64(b.Len())
	}
	if size > most {
		return nil, fmt.Errorf("%w: more than the %d MiB that are read", errLarge, most>>20)
	}
	return b.Bytes(), nil
}
