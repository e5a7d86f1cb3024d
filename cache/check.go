package cache

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"weir/cache/internal/check"
	"weir/cache/internal/media"
	"weir/cache/internal/sharing"
	"weir/cache/keys"
	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/monitor/outcome"
	"weir/proxy/traffic/manifest"
)

const (
	// maxPendingChecks bounds the checks that are in flight or wait for their turn. They outlive their requests.
	maxPendingChecks = 16384
	// maxReplicaTries is how often a check is sent if only the validators differ. Replicas behind one address take turns.
	maxReplicaTries = 3
	// maxRefusalSize is the longest body of a refusal that is kept for the viewer.
	maxRefusalSize = 64 << 10
	// maxDiscardedSize is the longest other body that is read, to keep its connection.
	maxDiscardedSize = 4 << 10
	// fullOriginDelay is the time between two attempts at an origin that is at its max. Fills wait in its queue instead.
	fullOriginDelay = 100 * time.Millisecond
)

// A checkAnswer is the meaning of the response to a check.
type checkAnswer uint8

const (
	noAnswer checkAnswer = iota
	sameContent
	otherContent
	refusal
	checkAnswers // their number
)

// An originCheck asks the origin for the first byte of a stored file, or for a whole manifest.
type originCheck struct {
	c       *Cache
	claim   check.Claim // without a viewer for the edge's anonymous request
	request sharing.Request
	object  *object // may be nil
	meta    *objectMetadata
	text    *manifestText  // of a manifest, whose next version may replace it meanwhile
	trace   *outcome.Trace // may be nil
	grows   bool           // the file's size and validators change while it is the same
	began   time.Time

	isRepeat bool                      // see mayBeLost
	sentAt   atomic.Pointer[time.Time] // nil until it has left the queue

	done        chan struct{} // closed when the fields below are set
	answer      checkAnswer
	term        check.Term
	hasLifetime bool
	response    *http.Response // for the viewer, if it needs no other request; its body is in memory
}

// pendingChecks holds the checks that have not ended.
type pendingChecks struct {
	limiter check.Limiter
	spawn   func(work func()) bool

	mu      sync.Mutex
	count   int
	byClaim map[check.Claim]*originCheck
	byScope map[check.Scope]*originCheck // the first viewer's
}

func newPendingChecks(spawn func(work func()) bool) *pendingChecks {
	return &pendingChecks{
		spawn: spawn, byClaim: map[check.Claim]*originCheck{}, byScope: map[check.Scope]*originCheck{},
	}
}

func (p *pendingChecks) find(c check.Claim) *originCheck {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.byClaim[c]
}

// mayBeLost reports whether a viewer has waited for k in vain. Its next request then starts a second check, as it would
// reach the origin without the edge.
func (k *originCheck) mayBeLost() bool {
	sentAt := k.sentAt.Load()
	return sentAt != nil && !k.isRepeat && time.Since(*sentAt) >= newViewerTimeout
}

// anyFor returns the check of some viewer for a scope, or nil.
func (p *pendingChecks) anyFor(s check.Scope) *originCheck {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.byScope[s]
}

// start returns the pending check of a claim, or else runs a new one. It returns nil if there are too many.
func (p *pendingChecks) start(c check.Claim, newCheck func() *originCheck) (k *originCheck, isNew bool) {
	if k = p.find(c); k != nil && !k.mayBeLost() {
		return k, false
	}
	own := newCheck()
	if k = p.add(own); k != own {
		return k, false
	}
	isStarted := p.spawn(func() {
		defer p.end(k)
		k.run()
	})
	if !isStarted {
		p.end(k)
	}
	return k, true
}

func (p *pendingChecks) add(k *originCheck) *originCheck {
	p.mu.Lock()
	defer p.mu.Unlock()
	other := p.byClaim[k.claim]
	if (other != nil && !other.mayBeLost()) || p.count >= maxPendingChecks {
		return other
	}
	p.count++
	k.isRepeat = other != nil
	p.byClaim[k.claim] = k
	if k.claim.Viewer != 0 && p.byScope[k.claim.Scope] == nil {
		p.byScope[k.claim.Scope] = k
	}
	return k
}

func (p *pendingChecks) end(k *originCheck) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.count--
	if p.byClaim[k.claim] == k {
		delete(p.byClaim, k.claim)
	}
	if p.byScope[k.claim.Scope] == k {
		delete(p.byScope, k.claim.Scope)
	}
	close(k.done)
}

// startCheck returns the viewer's pending check, and whether this request has started it.
func (j *judgedRequest) startCheck() (k *originCheck, isOwn bool) {
	return j.c.checks.start(j.claim, j.newCheck)
}

func (j *judgedRequest) newCheck() *originCheck {
	r := sharing.NewCheck(j.req, j.c.edgeFor(j.req))
	accepted := strings.Join(j.req.Header["Accept-Encoding"], ",")
	switch {
	case j.meta.Header["Content-Encoding"] != nil:
		r.Header.Set("Accept-Encoding", accepted)
	case j.meta.Class.IsManifest() && strings.Contains(accepted, "gzip"):
		r.Header.Set("Accept-Encoding", "gzip")
	}
	k := &originCheck{
		c: j.c, claim: j.claim, request: r, object: j.object, meta: j.meta, trace: outcome.TraceOf(j.req.Context()),
		grows: j.byteRange.IsValid() || j.meta.ContentRange != "", began: time.Now(), done: make(chan struct{}),
	}
	if k.comparesText() {
		k.text = j.c.textOf(j.object)
	}
	return k
}

func (j *judgedRequest) newEdgeCheck() *originCheck {
	k := j.newCheck()
	k.claim.Viewer = 0
	k.request = k.request.ForEdge(j.meta.keyedQuery(), j.meta.Asks)
	return k
}

func (k *originCheck) run() {
	ctx, cancel := context.WithTimeout(k.c.background.ctx, k.c.opt.Timeout)
	defer cancel()
	pool := k.c.env.Origins.PoolOf(k.request.Path)
	if release, err := k.c.checks.limiter.Acquire(ctx, pool, k.request.Client); err == nil {
		defer release()
		k.sentAt.Store(new(time.Now()))
		k.ask(ctx)
		k.c.checks.limiter.Record(pool, k.answer != noAnswer)
	}
	k.c.metrics.checks[k.answer].inc()
	if k.claim.Viewer == 0 {
		k.recordForEdge()
	} else {
		k.recordForViewer()
	}
}

// ask sets the result. If the same request gets other validators each time, only the size identifies the content.
func (k *originCheck) ask(ctx context.Context) {
	var last http.Header
	for range maxReplicaTries {
		res, err := k.send(ctx)
		if err != nil {
			k.answer = noAnswer
			return
		}
		mayBeReplica := k.read(res)
		closeBody(res)
		isFile := mayBeReplica || k.answer == sameContent
		if last != nil && isFile && !check.HasValidators(res, last) {
			k.c.judge.RecordReplicas(k.claim.Scope, time.Now())
			k.answer = sameContent
			return
		}
		if !mayBeReplica {
			return
		}
		last = res.Header
	}
}

// send goes to the origin that has the stored version, and never through a peer's cache.
func (k *originCheck) send(ctx context.Context) (*http.Response, error) {
	m := k.meta
	opts := proxy.FetchOptions{RelayKey: ownerKey(k.request.Path), Demand: proxy.BackgroundDemand()}
	version := proxy.FileVersion{ETag: m.Header.Get("Etag"), LastModified: m.Header.Get("Last-Modified")}
	if version != (proxy.FileVersion{}) && !k.grows && !k.comparesText() {
		opts.Version = &version
	}
	for {
		req := k.request.HTTP(ctx)
		k.trace.SetHeaders(req.Header)
		if !k.comparesText() {
			req.Header["Range"] = []string{"bytes=0-0"}
		} else if version.ETag != "" && k.text != nil { // a date would also match another, older manifest
			req.Header["If-None-Match"] = []string{version.ETag}
		}
		res, err := k.c.roundTrip(req, opts)
		isFull := err != nil && proxy.Refused(err).Reason == proxy.Full
		if !isFull || !proxy.Sleep(ctx, fullOriginDelay) {
			return res, err
		}
	}
}

func (k *originCheck) comparesText() bool {
	m := k.meta
	return m.Class.IsManifest() && m.Status == http.StatusOK && m.Size <= manifest.MaxSize && k.object != nil
}

// read sets the result from res, and reports whether another replica may have the stored version.
func (k *originCheck) read(res *http.Response) (mayBeReplica bool) {
	m, code := k.meta, res.StatusCode
	k.term, k.hasLifetime = k.request.TermOf(res.Header), hasLifetime(res.Header, time.Now())
	isUnchanged := code == http.StatusNotModified && k.text != nil
	isFile := code == http.StatusOK || code == http.StatusPartialContent || isUnchanged
	isEmptyFile := m.Size == 0 && code == http.StatusRequestedRangeNotSatisfiable
	switch {
	case sharing.IsFailure(res), !k.term.Viewer.After(time.Now()): // an upper tier has no verdict either
		k.answer = noAnswer
	case !m.isSuccess() && code == m.Status:
		k.answer = answerIf(res.Header.Get("Location") == m.Header.Get("Location"))
	case isEmptyFile:
		k.answer = sameContent
	case !m.isSuccess() || !isFile:
		k.answer = refusal
		if !isFile && code != http.StatusRequestedRangeNotSatisfiable {
			k.keep(res, maxRefusalSize)
		}
	case k.comparesText():
		k.compareManifest(res)
	default:
		return k.compareFile(res)
	}
	return false
}

func answerIf(isSame bool) checkAnswer {
	if isSame {
		return sameContent
	}
	return otherContent
}

// keep reads a body of at most limit bytes, and keeps the response for the viewer. It returns nil for a longer one.
func (k *originCheck) keep(res *http.Response, limit int) []byte {
	body := io.Reader(res.Body)
	data, err := k.c.buffers.Peek(&body, limit+1)
	if err != nil || len(data) > limit {
		return nil
	}
	kept := *res
	kept.Body = io.NopCloser(bytes.NewReader(data))
	k.response = &kept
	return data
}

func (k *originCheck) compareFile(res *http.Response) (mayBeReplica bool) {
	m := k.meta
	if res.ContentLength > 0 && res.ContentLength <= maxDiscardedSize {
		io.Copy(io.Discard, res.Body) // a failure only costs the connection
	}
	isPage := sharing.IsHTML(res.Header) && !sharing.IsHTML(m.Header)
	if k.grows || m.Class.IsLive() || isPage {
		k.answer, k.hasLifetime = answerIf(!isPage), k.hasLifetime && !isPage
		return false
	}
	hasSize := check.HasSize(res, m.Header, m.Size)
	isSameVersion := check.HasValidators(res, m.Header) || k.c.judge.HasReplicas(k.claim.Scope, time.Now())
	k.answer = answerIf(hasSize && isSameVersion)
	return hasSize && k.answer == otherContent && !sharing.IsFromEdge(res.Header)
}

// compareManifest also learns the renditions of a match, since a stored copy from disk has not been parsed.
func (k *originCheck) compareManifest(res *http.Response) {
	c, m := k.c, k.meta
	text, isRead := k.readManifest(res)
	if !isRead {
		k.answer = noAnswer
		return
	}
	opensSession := res.Header["Set-Cookie"] != nil && !m.SetsCookie
	k.answer = answerIf(!opensSession && k.isStoredManifest(text))
	if k.answer != sameContent {
		k.hasLifetime = k.hasLifetime && !sharing.IsHTML(res.Header)
		return
	}
	k.response = nil
	if c.live.Streams.Lookup(m.streamName()) == nil {
		c.learnRenditions(m.key(), media.Reader{Parser: &c.streams.Parser}.Parse(m.Path, m.Class, text))
	}
}

// readManifest returns the manifest that the origin has for the viewer.
func (k *originCheck) readManifest(res *http.Response) (text []byte, isRead bool) {
	if res.StatusCode == http.StatusNotModified {
		return k.text.text, true
	}
	text, _ = manifest.Decode(k.keep(res, manifest.MaxSize), res.Header.Get("Content-Encoding"))
	return text, k.response != nil
}

// isStoredManifest reports whether text matches the object, or the version that has arrived during a slow check.
func (k *originCheck) isStoredManifest(text []byte) bool {
	c, parser := k.c, &k.c.streams.Parser
	if k.text.matches(parser, text) {
		return true
	}
	latest, _ := c.getLatest(k.meta.streamName())
	isNewer := latest != nil && latest != k.object && check.Scope(latest.scope.Load()) == k.claim.Scope
	return isNewer && c.textOf(latest).matches(parser, text)
}

// A manifestText is the decoded body of a stored manifest. The checks that are pending share one.
type manifestText struct{ text []byte }

// matches reports whether t, which may be nil, is a version of the same manifest as other.
func (t *manifestText) matches(p *playlist.Parser, other []byte) bool {
	return t != nil && check.IsSameManifest(p, t.text, other)
}

// textOf returns the body of a stored manifest, or nil if that has gone.
func (c *Cache) textOf(o *object) *manifestText {
	if known := o.text.Load(); known != nil {
		if t := known.Value(); t != nil {
			return t
		}
	}
	var data bytes.Buffer
	if err := o.CopyTo(c.background.ctx, &data); err != nil {
		return nil
	}
	t := &manifestText{}
	t.text, _ = manifest.Decode(data.Bytes(), o.meta.Load().Header.Get("Content-Encoding"))
	o.text.Store(new(weak.Make(t)))
	return t
}

// learnRenditions records what a manifest with the key k lists. info may be nil.
func (c *Cache) learnRenditions(k keys.Key, info *media.PlaylistSummary) {
	if info == nil {
		return
	}
	keyOf := func(t keys.RequestTarget) keys.Key { return c.keys.From(k.Host(), t.Path, t.Query) }
	c.judge.Learn(check.Manifest{ID: k.Stream(), Summary: info, KeyOf: keyOf})
}

func (k *originCheck) recordForViewer() {
	c, m, now := k.c, k.meta, time.Now()
	stream := check.Claim{Viewer: k.claim.Viewer, Scope: c.streamOf(m)}
	switch k.answer {
	case noAnswer:
		standing := c.judge.Of(k.claim, now).Standing
		if standing == check.Accepted { // by a second check
			return
		}
		if standing != check.Unknown {
			c.judge.RecordUnanswered(k.claim, now)
		}
		c.judge.RecordOutage(stream, now)
	case sameContent:
		c.accept(k.claim, m, k.term)
		if k.object != nil {
			c.settle(k.object)
		}
	case otherContent:
		c.judge.RecordOtherContent(k.claim, now)
		k.reviewObject(now)
		fallthrough
	case refusal:
		c.judge.Refuse(k.claim)
		c.judge.Refuse(stream)
	}
}

// accept records a verdict. Only a viewer that gets a segment plays the stream: its playlists and init sections may be
// open to all.
func (c *Cache) accept(claim check.Claim, m *objectMetadata, term check.Term) {
	c.judge.Accept(claim, term)
	if m.Class.IsManifest() || playlist.Of(keys.PathOf(m.Path)) == playlist.Init {
		return
	}
	if rendition := c.wholeRenditionOf(m); m.Edition != 0 && rendition != 0 {
		c.judge.RecordEdition(rendition, m.Edition, time.Now())
	}
	if stream := c.streamOf(m); stream != 0 {
		c.judge.AcceptStream(check.Claim{Viewer: claim.Viewer, Scope: stream}, term)
	}
}

// reviewObject follows a response with other content. The file may change with each request, as a snapshot does, which
// does not limit the origin's permission. Or it may have been replaced, unless it still matches for other viewers.
func (k *originCheck) reviewObject(now time.Time) {
	o := k.object
	if o == nil || k.meta.Class.IsLive() {
		return
	}
	m := o.meta.Load()
	if k.hasLifetime && m.HasLifetime && m.Requester == sharing.ByEdge {
		o.update(func(m *objectMetadata) { m.IsPermitted = true })
	} else if !k.c.judge.PermissionFor(k.claim.Scope, now, now).HasServedViewer {
		o.expire()
	}
}

func (k *originCheck) recordForEdge() {
	c, o := k.c, k.object
	// The key has all that such a copy was fetched with, so it may differ from this response as it would from the next.
	isServed := k.answer == sameContent || (k.answer == otherContent && k.meta.Requester == sharing.ByKey)
	switch {
	case k.answer == noAnswer:
	case isServed:
		c.judge.AcceptEdge(k.claim.Scope, k.term.Anyone)
		c.sharing.RecordServed(&k.request)
		answers := c.judge.PermissionFor(k.claim.Scope, k.meta.Answered, time.Now())
		o.update(func(m *objectMetadata) {
			if m.Answered.Equal(k.meta.Answered) { // no viewer has revalidated it since
				m.confirm()
				m.settle(answers)
			}
		})
	default:
		if k.answer == otherContent { // all others would get their own answers
			o.expire()
		}
		c.judge.RefuseEdge(k.claim.Scope, time.Now())
		c.settle(o)
	}
}
