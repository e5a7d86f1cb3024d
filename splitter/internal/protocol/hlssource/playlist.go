// Package hlssource reads live HLS playlists as sources. Segments may be MPEG-TS, fragmented MP4 or packed audio.
package hlssource

import (
	"cmp"
	"context"
	"errors"
	"hash/crc32"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/format/rtp"
	"weir/proxy/sys/textfile"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/input/fetch"
	"weir/splitter/internal/live"
)

const (
	// holdBack is how many target durations before the end of a live playlist playback starts (RFC 8216 §6.3.3).
	holdBack = 3
	// maxSegmentBytes is the largest segment that is read: ten seconds at 25 Mbit/s.
	maxSegmentBytes = 32 << 20
	// maxKeyBytes limits the size of the response to a request for an AES key. Some servers send a login page instead
	// of the key.
	maxKeyBytes = 1 << 20
)

// A playlistFollower reloads a live media playlist, and downloads its segments in order.
type playlistFollower struct {
	client     *fetch.SourceHTTPClient
	sourceURL  *url.URL                   // as configured; it may lead to a multivariant playlist
	currentURL *url.URL                   // of the media playlist, after redirects
	isExpired  bool                       // the next load starts at sourceURL, for a new token or another server
	hasFailed  bool                       // the last load has failed
	choose     func(*playlist.HLS) string // returns the playlist's URI in a multivariant playlist
	parent     *playlist.HLS              // the multivariant playlist, or nil
	latest     *playlist.HLS
	loadedAt   time.Time
	grewAt     time.Time // loadedAt of the last playlist with a new segment
	reloadAt   time.Time // when the next reload is due
	next       uint64    // media sequence number of the next segment to download
	delivered  uint64    // media sequence number after the last segment that was delivered completely
	isOptional bool      // the source continues without it, so it is retried forever
	isExtra    bool      // it belongs to an extra
	markers    markerReader
	ahead      readAhead
	progress   *downloadProgress

	renewalAge time.Duration // see requestRenewal

	variants    variantChoice // of the main playlist
	hasSwitched bool          // the next segment is the first of another variant

	// These are shared by the followers of a source.
	gate       *requestGate
	newest     *atomic.Pointer[multivariant] // as it was last loaded
	substitute *atomic.Pointer[substitute]   // nil inside while the main playlist has the best variant

	maxBytes int64               // of a segment
	budget   *semaphore.Weighted // bytes of segments in memory
	recycled chan []byte         // the buffer of a delivered segment, for reuse
	init     cachedInitSegment
	keyCache cachedAESKey
	counters map[int]byte // the next continuity counter of each PID in an MPEG-TS init section
}

// A multivariant is a multivariant playlist, and where it was found.
type multivariant struct {
	*playlist.HLS
	base      *url.URL
	loadedAt  time.Time
	isExpired atomic.Bool // one of its URLs was refused, so the main playlist should load it again
}

func newMultivariant(h *playlist.HLS, base *url.URL) *multivariant {
	return &multivariant{HLS: h, base: base, loadedAt: time.Now()}
}

func newPlaylistFollower(w *fetch.SourceHTTPClient) *playlistFollower {
	l := &playlistFollower{client: w, recycled: make(chan []byte, 1), newest: new(atomic.Pointer[multivariant])}
	l.substitute, l.progress = new(atomic.Pointer[substitute]), new(downloadProgress)
	l.ahead.running = map[aheadKey]aheadDownload{}
	l.limitMemory(maxSegmentBytes)
	return l
}

// limitMemory starts a new budget, for the segment that plays and those that follow.
func (l *playlistFollower) limitMemory(segmentBytes int64) {
	l.maxBytes, l.budget = segmentBytes, semaphore.NewWeighted(2*segmentBytes)
}

// A downloadedSegment is a downloaded and decrypted media segment.
type downloadedSegment struct {
	listing
	id            live.SegmentID // zero if it is not to be remembered
	variant       int            // see variantChoice.current
	init          []byte         // the EXT-X-MAP section, or nil
	data          []byte
	markers       []marker
	next          uint64 // the media sequence number after this segment
	discontinuity bool   // it follows EXT-X-DISCONTINUITY, or a segment of another variant
	isSubstitute  bool   // see variantChoice.isSubstitute
	size          int64  // its share of the budget

	feed *live.Feed // for warnings about its content; may be nil
}

// A listing is the place of a segment in its playlist, in terms that compare between the playlists of a source.
type listing struct {
	// date is when the segment began, if the playlist ended when it was loaded. That is up to a target duration too
	// late, but needs no EXT-X-PROGRAM-DATE-TIME.
	date             time.Time
	duration, target time.Duration
	discontinuities  uint64 // its discontinuity sequence number
}

func (l *listing) end() time.Time { return l.date.Add(l.duration) }

// A cachedInitSegment is the last EXT-X-MAP section that was downloaded.
type cachedInitSegment struct {
	of   playlist.Range
	data []byte
}

// resolve returns the URL of a URI in the playlist at base.
func resolve(base *url.URL, uri string) (*url.URL, error) {
	if name := undefinedVariable.FindString(uri); name != "" {
		return nil, live.BadSourcef("the playlist uses the variable %.80s, which has no value", name)
	}
	u, err := base.Parse(uri)
	if err != nil || uri == "" {
		return nil, errors.New("the playlist contains an invalid URL")
	}
	return u, nil
}

var undefinedVariable = regexp.MustCompile(`\{\$[\w-]+\}`)

// firstSegment downloads the first available segment whose media sequence number is at least from.
func (l *playlistFollower) firstSegment(ctx context.Context, from uint64) (s *downloadedSegment, err error) {
	if l.latest.Stored {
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
	bySegments := l.latest.Next() - min(holdBack, uint64(len(l.latest.Segments))) // the target may be too short
	return min(bySegments, l.sequenceBefore(max(holdBack*l.latest.Target, l.latest.HoldBack)))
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

// sequenceAt returns the media sequence number of the segment at a listing.date, or of the one before it.
func (l *playlistFollower) sequenceAt(date time.Time) uint64 {
	return min(l.sequenceBefore(l.loadedAt.Sub(date)+l.latest.Target/2), l.latest.Next()-1)
}

// nextListing returns the listing of the next segment.
func (l *playlistFollower) nextListing() listing {
	h, n := l.latest, l.next-l.latest.First()
	at := listing{
		date: l.loadedAt.Add(-l.durationFrom(l.next)), duration: h.Segments[n].Length,
		target: max(h.Target, h.Segments[n].Length), discontinuities: h.Discontinuity,
	}
	for _, s := range h.Segments[:n+1] {
		if s.Break {
			at.discontinuities++
		}
	}
	return at
}

// hasNext skips segments marked EXT-X-GAP, and reports whether another segment is listed.
func (l *playlistFollower) hasNext() bool {
	for l.isAtGap() {
		l.next++
	}
	return l.next < l.latest.Next()
}

func (l *playlistFollower) isAtGap() bool {
	return l.next < l.latest.Next() && l.latest.Segments[l.next-l.latest.First()].Gap
}

// load reloads the playlist. After a failure, loads alternate between sourceURL and the playlist's last location:
// either a token in that location has expired, or sourceURL may have been valid only once. A multivariant playlist may
// start a new session with other segments, so a single server error does not lead back to it.
func (l *playlistFollower) load(ctx context.Context) error {
	if l.isExtra {
		return l.loadExtra(ctx)
	}
	began, u, parent := time.Now(), l.currentURL, l.parent
	if parent != nil && !l.isOptional && l.newest.Load().isExpired.Swap(false) {
		l.isExpired = true
	}
	if l.isExpired {
		u, parent = l.sourceURL, nil
	}
	h, u, err := l.getPlaylist(ctx, u, parent)
	if err == nil && h.Multivariant && parent == nil && l.choose != nil {
		parent = h
		l.newest.Store(newMultivariant(parent, u))
		if u, err = resolve(u, l.choose(parent)); err == nil {
			h, u, err = l.getPlaylist(ctx, u, parent)
		}
	}
	if err == nil && len(h.Segments) == 0 { // some servers send an empty file while it is being written
		err = errNoSegments
	}
	if err != nil {
		l.isExpired = !l.isExpired && (l.parent == nil || l.hasFailed || mayHaveExpired(err))
		l.hasFailed = true
		return err
	}
	l.parent, l.isExpired, l.hasFailed = parent, false, false
	l.setPlaylist(h, u, began)
	return nil
}

// loadExtra is load for an extra rendition. It never requests sourceURL, since a new session could end that of the main
// playlist, but takes the URL from the multivariant playlist that the others have last loaded.
func (l *playlistFollower) loadExtra(ctx context.Context) (err error) {
	began, u, parent := time.Now(), l.currentURL, l.newest.Load()
	if parent.HLS != l.parent {
		if u, err = resolve(parent.base, l.choose(parent.HLS)); err != nil {
			return err
		}
	}
	h, u, err := l.getPlaylist(ctx, u, parent.HLS)
	if err != nil || len(h.Segments) == 0 {
		l.parent = nil // a redirect may have expired
		if err != nil && mayHaveExpired(err) {
			l.requestRenewal(parent)
		}
		return cmp.Or(err, errNoSegments)
	}
	l.parent, l.renewalAge = parent.HLS, 0
	l.setPlaylist(h, u, began)
	return nil
}

const (
	// minTokenTTL is the age below which a refused URL is taken to be broken, and not expired.
	minTokenTTL = 2 * time.Second
	// minRenewalInterval is the time between the first two renewals for a playlist that stays refused. It then doubles.
	minRenewalInterval = 30 * time.Second
)

// requestRenewal makes the main playlist get new URLs. Its own may stay valid through use, while the others expire.
func (l *playlistFollower) requestRenewal(parent *multivariant) {
	age := time.Since(parent.loadedAt)
	if age < l.renewalAge {
		return
	}
	l.renewalAge = max(2*l.renewalAge, minRenewalInterval)
	if age > minTokenTTL {
		parent.isExpired.Store(true)
	}
}

// mayHaveExpired reports whether err is a response that servers give to an expired token: 401, 403, 404 or 410.
func mayHaveExpired(err error) bool {
	reason := proxy.Refused(err).Reason
	return reason == proxy.OriginRefused || reason == proxy.NotFound
}

var errNoSegments = live.BadSourcef("the playlist has no segments")

// getPlaylist downloads a playlist, and returns it with its URL after redirects.
func (l *playlistFollower) getPlaylist(
	ctx context.Context, u *url.URL, parent *playlist.HLS,
) (*playlist.HLS, *url.URL, error) {
	ctx, leave := l.gate.enter(ctx, l.isExtra)
	defer leave()
	res, err := l.client.Get(ctx, u, nil)
	if err != nil {
		return nil, nil, err
	}
	h, err := readPlaylist(res, res.Body, parent)
	return h, res.Request.URL, err
}

// readPlaylist parses the body of res, and closes it.
func readPlaylist(res *http.Response, body io.Reader, parent *playlist.HLS) (*playlist.HLS, error) {
	defer res.Body.Close()
	text, err := textfile.Read(body, playlist.MaxSize)
	if err != nil {
		return nil, err
	}
	h, err := playlist.ReadHLSFrom(text, res.Request.URL.RawQuery, parent)
	if err != nil {
		return nil, live.BadSourcef("%w", err)
	}
	return h, nil
}

// setPlaylist adopts a playlist whose request began at the given time, and schedules its reload (RFC 8216 §6.3.4): a
// target duration later, or half of that if it has no new segment. A playlist of less than three target durations would
// run dry that way. It is reloaded after a third of its duration, or that of its last segment, but within half.
func (l *playlistFollower) setPlaylist(h *playlist.HLS, u *url.URL, began time.Time) {
	isUnchanged := l.latest != nil && h.Next() <= l.latest.Next()
	l.latest, l.currentURL, l.loadedAt = h, u, began
	last := h.Segments[len(h.Segments)-1].Length
	listed := l.durationFrom(h.First())
	interval := min(cmp.Or(h.Target, last), cmp.Or(min(max(listed/holdBack, last), listed/2), h.Target/2))
	if isUnchanged {
		interval /= 2
	} else {
		l.grewAt = began
	}
	l.reloadAt = began.Add(max(interval, retryInterval))
}

// withBudget reserves maxBytes of the playlist's memory budget, waiting if necessary, and calls get. It then
// returns the unused part to the budget; release returns the rest.
func (l *playlistFollower) withBudget(
	ctx context.Context, get func(context.Context) (*downloadedSegment, error),
) (*downloadedSegment, error) {
	if err := l.budget.Acquire(ctx, l.maxBytes); err != nil {
		return nil, err
	}
	s, err := get(ctx)
	left := l.maxBytes
	if err == nil {
		s.size = min(int64(len(s.data)), left)
		left -= s.size
	}
	l.budget.Release(left)
	return s, err
}

// fetchSegment downloads the next segment, which must be listed.
func (l *playlistFollower) fetchSegment(ctx context.Context) (*downloadedSegment, error) {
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
	data, err := l.fetchShared(ctx, &s, memory)
	if err != nil {
		return nil, err
	}
	var id live.SegmentID
	if !l.isExtra {
		id = live.SegmentID{Sequence: l.next, Checksum: crc32.ChecksumIEEE(data)}
	}
	if len(head) > 0 && head[0] == tsrtp.SyncByte {
		if int64(len(head)+len(data)) > l.maxBytes {
			return nil, errTooLarge
		}
		head, data = nil, l.prependPSI(head, data)
	}
	markers, isDamaged := l.markers.take(l.latest, int(l.next-l.latest.First()))
	if isDamaged {
		l.client.Feed.Warn("the playlist has a damaged SCTE-35 marker, which is left out")
	}
	at, isBreak := l.nextListing(), s.Break || l.hasSwitched
	l.next, l.hasSwitched = l.next+1, false
	segment := &downloadedSegment{
		listing: at, init: head, data: data, markers: markers, next: l.next, discontinuity: isBreak,
		id: id, variant: l.variants.current, isSubstitute: l.variants.isSubstitute(), feed: l.client.Feed,
	}
	l.variants.advance(segment)
	return segment, nil
}

// prependPSI puts the PAT and PMT of an EXT-X-MAP section before an MPEG-TS segment that does not start with its own
// (RFC 8216 §3.2). Every segment needs them, because viewers start at a PAT.
func (l *playlistFollower) prependPSI(psi, data []byte) []byte {
	if rtp.MP2T.HasPAT(data[:min(len(data), 4*tsrtp.PacketSize)]) {
		return data
	}
	if l.counters == nil {
		l.counters = map[int]byte{}
	}
	psi = psi[:len(psi)/tsrtp.PacketSize*tsrtp.PacketSize]
	data = slices.Insert(data, 0, psi...)
	for p := range slices.Chunk(data[:len(psi)], tsrtp.PacketSize) {
		p[3] = p[3]&0xf0 | l.counters[tsrtp.PID(p)]&0x0f
		l.counters[tsrtp.PID(p)]++
	}
	return data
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
	b, err := l.fetch(ctx, r, l.maxBytes, memory)
	if err != nil || key == nil {
		return b, err
	}
	return l.decrypt(ctx, b, key)
}
