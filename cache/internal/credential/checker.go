// Package credential asks an HTTP origin whether a viewer may have a cached file, for the rule option credential.
//
// A check requests the file's first byte with the viewer's credentials and address. It is a GET, because a signature
// may cover the method, and MediaMTX does not answer HEAD. A fill that the viewer has led counts as a check.
//
// An acceptance covers that file. If the file is a segment, the check is then repeated without credentials:
//
//   - If the origin refuses that, and made-up credentials too, the verdict covers the rendition.
//   - Otherwise the file is open, as a preview is, and says nothing about the credentials. The viewer then shares only
//     the other open files of the rendition, which are fetched for a stranger at a reserved address.
//
// An origin that ignores Range sends a whole segment for each check. Two things limit that cost. A renewal asks for a
// partial segment if the playlist has one, as that of MediaMTX does. And a verdict on open files, as at SRS, lasts as
// long as one without the rule.
//
// Refusals are not remembered. Each refused request costs the origin one request, as it does without an edge.
package credential

import (
	"context"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"weir/cache/internal/check"
	"weir/cache/internal/sharing"
	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/policy/search"
	"weir/proxy/policy/verdict"
	"weir/proxy/sys/hashlru"
)

const (
	// renewalTimeout is how long the origin has to answer about a viewer that it has accepted before.
	renewalTimeout = 5 * time.Second
	// maxExtensionWait is how long a request waits for the verdict on the viewer's previous segment to be extended.
	maxExtensionWait = time.Second
	// extensionPause is how long each of a viewer's files is checked after its verdict could not be extended.
	extensionPause = 15 * time.Second
	// maxRemembered bounds each of the other tables.
	maxRemembered = 1 << 14
)

// Config has what a Checker needs of the cache.
type Config struct {
	Verdicts   *verdict.Table
	Renditions *check.Verdicts
	Timeout    time.Duration // for the check of a new viewer
	Send       func(*http.Request, proxy.FetchOptions) (*http.Response, error)
	Spawn      func(work func(context.Context)) bool // returns false if work will not run
}

// A Checker makes the checks of one cache. It is safe for concurrent use.
type Checker struct {
	cfg           Config
	verifiedUntil *hashlru.Map[string, time.Time] // by key ID; see refusesWrongCredentials
	servedAt      *hashlru.Map[string, time.Time] // by sharing.GroupOf
	pausedUntil   *hashlru.Map[verdict.Key, time.Time]
	parts         *hashlru.Map[check.Scope, string] // the name of the newest partial segment

	mu         sync.Mutex
	extensions map[verdict.Key]chan struct{} // the pending ones; at most verdict.MaxRenewals
}

// NewChecker returns a Checker.
func NewChecker(cfg Config) *Checker {
	return &Checker{
		cfg:           cfg,
		verifiedUntil: hashlru.New[string, time.Time](maxRemembered),
		servedAt:      hashlru.New[string, time.Time](maxRemembered),
		pausedUntil:   hashlru.New[verdict.Key, time.Time](maxRemembered),
		parts:         hashlru.New[check.Scope, string](maxRemembered),
		extensions:    map[verdict.Key]chan struct{}{},
	}
}

// maxPartName bounds the name of a partial segment that is kept for renewals.
const maxPartName = 256

// LearnPart records the newest partial segment of a playlist whose renditions are known.
func (c *Checker) LearnPart(m check.Manifest) {
	s := m.Summary
	i := slices.Index(s.Pieces, s.Hint) - 1
	if i < len(s.Inits) || len(s.Segments) == 0 || len(s.Pieces[i].Path) > maxPartName {
		return
	}
	if r := c.cfg.Renditions.RenditionOf(m.KeyOf(s.Segments[len(s.Segments)-1]).ID); r != 0 {
		c.parts.Add(r, s.Pieces[i].Path)
	}
}

// An answer is the meaning of the response to a check.
type answer uint8

const (
	noVerdict answer = iota
	accepted
	refused
)

// A question asks whether the origin would send a file.
type question struct {
	request  *sharing.Request
	size     int64 // of the cached file; -1 if unknown
	timeout  time.Duration
	attempts *search.Attempts // may be nil
}

// A result has either an error or a response, which must be closed.
type result struct {
	answer  answer
	expires time.Time // of an acceptance
	res     *http.Response
	err     error
}

// send makes a check. Its timeout does not apply to the body.
func (c *Checker) send(ctx context.Context, k question) (r result) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(k.timeout, func() { cancel(context.DeadlineExceeded) })
	defer timer.Stop()
	req := k.request.HTTP(ctx)
	req.Header.Set("Range", "bytes=0-0")
	outcome.TraceOf(ctx).SetHeaders(req.Header)
	r.res, r.err = c.cfg.Send(req, proxy.FetchOptions{Attempts: k.attempts})
	switch {
	case r.err != nil && ctx.Err() != nil:
		r.err = context.Cause(ctx)
	case r.err != nil, sharing.IsFailure(r.res):
	case !sharing.IsFile(r.res) || !check.HasSize(r.res, r.res.Header, k.size):
		r.answer = refused // some origins refuse with a placeholder video
	default:
		r.expires = sharing.AcceptedAt(r.res.Header).Add(verdict.TTL)
		if r.expires.After(time.Now()) { // otherwise an upper tier has no verdict either
			r.answer = accepted
			c.noteServed(k.request)
		}
	}
	return r
}

func (c *Checker) noteServed(r *sharing.Request) {
	c.servedAt.Add(sharing.GroupOf(r.Key, r.Path), time.Now())
}

// maxDiscarded is the longest body that is read only to keep its connection.
const maxDiscarded = 4 << 10

func (r result) close() {
	if r.res == nil {
		return
	}
	body := r.res.Body
	if n := r.res.ContentLength; n > 0 && n <= maxDiscarded {
		defer time.AfterFunc(time.Second, func() { _ = body.Close() }).Stop()
		_, _ = io.Copy(io.Discard, body)
	}
	_ = body.Close()
}

// spawn runs work in the background, and then done.
func (c *Checker) spawn(work func(context.Context), done func()) {
	isStarted := c.cfg.Spawn(func(ctx context.Context) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer done()
		work(ctx)
	})
	if !isStarted {
		done()
	}
}
