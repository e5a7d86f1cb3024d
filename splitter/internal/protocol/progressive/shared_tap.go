package progressive

import (
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/splitter/internal/input/fetch"
	"weir/splitter/internal/live"
)

const (
	// probeDelay is how long a response lasts before its first probe. segmentProbeDelay, for a name like seg7.ts,
	// outlasts a segment that is sent while it is being written.
	probeDelay, segmentProbeDelay = 2 * time.Second, 12 * time.Second
	// maxProbeAge ends the probes. It outlasts any GOP with which an origin starts its responses.
	maxProbeAge = 30 * time.Second
	// seekTimeout is how long a viewer's response pauses for the feed to reach the same frame. That is tried maxSeeks
	// times, probeDelay apart.
	seekTimeout, maxSeeks = time.Second, 3
	// maxUnitSize bounds the incomplete FLV tag that a responseTap holds.
	maxUnitSize = 4 << 20
)

// errMoved ends the next mode's response.
var errMoved = errors.New("the viewer has moved to a shared stream")

// A responseTap passes on the next mode's response, and moves the viewer to a feed if that is a live stream.
//
// A radio station says so in its header, so its listener moves before the first byte. Live MPEG-TS and FLV look like
// files of unknown length. Their viewer moves in midstream, once a probe has shown that the URL has no fixed start,
// and the feed has the very frame that the viewer has just received.
type responseTap struct {
	http.ResponseWriter
	sharer *responseSharer
	req    *http.Request
	viewer *proxy.Viewer
	key    live.StreamKey

	isPersonal bool   // the viewer never moves
	uncount    func() // see live.Registry.CountProxied; may be nil

	hasHeader bool
	header    http.Header // as the next mode has written it, if the response may be shared
	resume    func()      // serves the rest of the response; set when the viewer has moved

	isWatching bool // the body may be live MPEG-TS or FLV
	began      time.Time
	seam       seam
	head       []byte // the first headSize bytes
	pending    []byte // an incomplete unit
	seeks      int
	nextSeek   time.Time

	stopPreparing func()                    // waits for prepare; nil unless that has been started
	feed          atomic.Pointer[live.Feed] // set once the seam is attached to it
}

// serve runs the next mode, and then the rest of the response if the viewer has moved.
func (t *responseTap) serve() {
	defer t.stopWatching()
	t.serveNext()
	if t.resume != nil {
		t.resume()
	} else if len(t.pending) > 0 {
		t.ResponseWriter.Write(t.pending) //nolint:errcheck // the client has left
	}
}

func (t *responseTap) serveNext() {
	defer func() {
		if t.uncount != nil {
			t.uncount()
		}
		if t.resume == nil {
			return
		}
		if p := recover(); p != nil && p != http.ErrAbortHandler { //nolint:errorlint // as in net/http
			proxy.ReportPanic(t.sharer.Log, proxy.ScopeHTTP, p) //nolint:errcheck // the viewer does not depend on it
		}
	}()
	t.sharer.next.ServeHTTP(t, t.req)
}

// Unwrap supports http.ResponseController.
func (t *responseTap) Unwrap() http.ResponseWriter { return t.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (t *responseTap) WriteHeader(code int) {
	isFirst := !t.hasHeader
	t.hasHeader = t.hasHeader || code >= http.StatusOK
	if isFirst && code == http.StatusOK {
		t.inspect(t.Header())
	}
	if t.resume == nil {
		t.ResponseWriter.WriteHeader(code)
	}
}

func (t *responseTap) inspect(h http.Header) {
	if !fetch.IsShareableUnlessPrivate(h) || t.sharer.Feeds.IsReserved(t.key.Path) {
		return
	}
	kind := h.Get("Content-Type")
	isStation := fetch.HasAudioType(h) && slices.ContainsFunc(slices.Collect(maps.Keys(h)), isICYHeader)
	isPrivate := fetch.IsPrivate(h)
	if !isStation && (isPrivate || hasBoundedRange(t.req)) {
		return
	}
	if isStation || kind == "video/x-flv" || strings.EqualFold(kind, "video/mp2t") {
		t.uncount = t.sharer.Feeds.CountProxied(t.viewer, t.key, isPrivate)
	}
	if t.isPersonal || isPrivate {
		return
	}
	switch {
	case isStation:
		t.header = h.Clone()
		t.joinStation()
	case strings.HasPrefix(kind, "video/"), kind == "application/octet-stream", kind == "":
		t.header, t.isWatching, t.began = h.Clone(), true, time.Now()
	}
}

// joinStation moves the listener to the station's feed, if that can be pulled.
func (t *responseTap) joinStation() {
	if t.sharer.isPostponed(t.key) {
		return
	}
	ctx, cancel := context.WithTimeout(t.req.Context(), openTimeout)
	defer cancel()
	f := t.sharer.open(ctx, t.viewer, t.key)
	if f == nil {
		return
	}
	ext := stationFormat(f, "")
	if ext == "" || f.State() != live.Up { // the origin's response works, and may have another codec by now
		return
	}
	s := t.sharer
	handler := func(w http.ResponseWriter, r *http.Request, f *live.Feed) { s.serveAudio(w, r, f, ext) }
	shared := t.share(f, &sharedResponse{handler: handler, isStation: true})
	t.resume = func() {
		maps.DeleteFunc(t.Header(), isPerResponse)
		shared.serve(t.ResponseWriter, t.req, f)
	}
}

// share completes shared with the origin's header, and lets later viewers join f at once.
func (t *responseTap) share(f *live.Feed, shared *sharedResponse) *sharedResponse {
	maps.DeleteFunc(t.header, isPerResponse)
	shared.header = t.header
	shared.site = t.req.Header.Get("Origin")
	sharedResponses.Of(f).Store(shared)
	return shared
}

// FlushError supports http.ResponseController.
func (t *responseTap) FlushError() error {
	if t.resume != nil {
		return errMoved
	}
	t.hasHeader = true
	return http.NewResponseController(t.ResponseWriter).Flush()
}

// ReadFrom implements io.ReaderFrom, so that files are still sent with sendfile.
func (t *responseTap) ReadFrom(src io.Reader) (int64, error) {
	if to, ok := t.ResponseWriter.(io.ReaderFrom); ok && !t.isWatching && t.resume == nil {
		t.hasHeader = true
		return to.ReadFrom(src)
	}
	return io.Copy(struct{ io.Writer }{t}, src)
}

// Write implements io.Writer.
func (t *responseTap) Write(b []byte) (int, error) {
	t.hasHeader = true
	if t.resume != nil {
		return 0, errMoved
	}
	if t.isWatching && len(b) > 0 {
		t.watch(b)
	}
	if !t.isWatching || len(b) == 0 {
		return t.ResponseWriter.Write(b)
	}
	rest, err := t.writeUnits(append(t.pending, b...))
	t.pending = rest
	return len(b), err
}

// watch looks at the start of the body, and then prepares the move in the background.
func (t *responseTap) watch(b []byte) {
	if t.seam == nil {
		t.seam = newSeam(b[0])
		t.isWatching = t.seam != nil
	}
	if !t.isWatching || t.stopPreparing != nil {
		return
	}
	t.head = append(t.head, b[:min(len(b), headSize-len(t.head))]...)
	delay := probeDelay
	if playlist.IsSegmentName(t.key.Path) {
		delay = segmentProbeDelay
	}
	if len(t.head) < headSize || time.Since(t.began) < delay || !t.seam.isJoinable() {
		return
	}
	ctx, cancel := context.WithCancel(t.req.Context())
	stopped := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() { t.prepare(ctx, stopped) })
	t.stopPreparing = sync.OnceFunc(func() {
		cancel()
		close(stopped)
		wg.Wait()
	})
}

func (t *responseTap) stopWatching() {
	t.isWatching = false
	if t.stopPreparing != nil {
		t.stopPreparing()
	}
}

// prepare keeps the seam attached to the feed until stopped is closed, if the URL proves to be live. The seam may
// still read the packager's memory when ctx is done.
func (t *responseTap) prepare(ctx context.Context, stopped <-chan struct{}) {
	defer proxy.Recover(t.sharer.Log, proxy.ScopeHTTP, nil)
	for !t.isLive(ctx) {
		if !proxy.Sleep(ctx, time.Second) {
			return
		}
	}
	f := t.sharer.open(ctx, t.viewer, t.key)
	if f == nil {
		return
	}
	defer f.Hold()()
	detach, err := t.seam.attach(ctx, f)
	if err != nil {
		return
	}
	defer detach()
	t.feed.Store(f)
	<-stopped
}

// isLive reports whether a probe, of this viewer or another, has found the URL to be live.
func (t *responseTap) isLive(ctx context.Context) bool {
	s, age := t.sharer, time.Since(t.began)
	if s.Feeds.Active(t.key) != nil {
		return true
	}
	return age < maxProbeAge && s.claimProbe(t.key, age/2) && s.hasMovedOn(ctx, t.viewer, t.key, t.head)
}

// writeUnits writes the complete units in b, and returns the rest. It stops at one after which the viewer has moved.
func (t *responseTap) writeUnits(b []byte) (rest []byte, err error) {
	isDue, end := t.feed.Load() != nil && time.Now().After(t.nextSeek), 0
	for {
		size, isAnchor, ok := t.seam.cut(b[end:])
		if !ok || t.seeks == maxSeeks {
			t.stopWatching()
			size, end = 0, len(b)
		}
		end += size
		isSeam := size > 0 && isAnchor && isDue
		if size > 0 && !isSeam {
			continue
		}
		if _, err := t.ResponseWriter.Write(b[:end]); err != nil {
			return nil, err
		}
		switch {
		case !isSeam:
			return append(b[:0], b[end:]...), nil
		case t.moveAfter(b[end-size : end]):
			return nil, errMoved
		}
		return t.writeUnits(b[end:])
	}
}

// moveAfter moves the viewer to the feed if that has the unit which the viewer has received last.
func (t *responseTap) moveAfter(anchor []byte) bool {
	s, f, ctx := t.sharer, t.feed.Load(), t.req.Context()
	t.FlushError() //nolint:errcheck // the next write reports it
	seeking, cancel := context.WithTimeout(ctx, seekTimeout)
	defer cancel()
	isFound := t.seam.seek(seeking, anchor)
	t.seeks, t.nextSeek = t.seeks+1, time.Now().Add(probeDelay)
	if !isFound {
		return false
	}
	session, err := f.Admit(ctx, s.Gate, proxy.ViewerFrom(ctx)) // to the slot that the viewer holds
	if err != nil {
		return false
	}
	t.share(f, &sharedResponse{handler: t.seam.handler(s.server)})
	t.resume = func() { t.continueFromFeed(session) }
	return true
}

func (t *responseTap) continueFromFeed(session *live.ViewerSession) {
	var err error
	defer func() { session.Leave(err) }()
	w := t.ResponseWriter
	out := &httpWriter{w: w, rc: http.NewResponseController(w), lag: t.sharer.WriteTimeout, usesNetHTTP: true}
	err = t.seam.stream(t.req.Context(), &httpViewer{meter: session.Meter, out: out})
	if err != nil {
		panic(http.ErrAbortHandler)
	}
}
