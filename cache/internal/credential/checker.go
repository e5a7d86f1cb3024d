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
// partial segment if the playlist has one, as that of MediaMTX does. And where segments are open, as at SRS, what
// the stranger gets is public, and needs no check of any viewer.
//
// Refusals are not remembered. Each refused request costs the origin one request, as it does without an edge.
package credential

import (
	"context"
	"hash/maphash"
	"io"
	"net/http"
	"sync"
	"time"

	"weir/cache/internal/rules"
	"weir/cache/internal/sharing"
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
	Verdicts *verdict.Table
	Timeout  time.Duration // for the check of a new viewer
	Send     func(*http.Request, *search.Attempts) (*http.Response, error)
	Spawn    func(work func(context.Context)) bool // returns false if work will not run
}

// A Checker makes the checks of one cache. It is safe for concurrent use.
type Checker struct {
	cfg           Config
	seed          maphash.Seed
	listed        *hashlru.Map[string, renditionID] // by the key ID of a segment or template
	verifiedUntil *hashlru.Map[string, time.Time]   // by key ID; see refusesWrongCredentials
	servedAt      *hashlru.Map[string, time.Time]   // by sharing.GroupOf
	pausedUntil   *hashlru.Map[verdict.Key, time.Time]
	publicUntil   *hashlru.Map[renditionID, time.Time] // the zero time once the origin has refused the stranger
	parts         *hashlru.Map[renditionID, string]    // the name of the newest partial segment

	mu         sync.Mutex
	extensions map[verdict.Key]chan struct{} // the pending ones; at most verdict.MaxRenewals
}

// NewChecker returns a Checker that knows no renditions.
func NewChecker(cfg Config) *Checker {
	return &Checker{
		cfg: cfg, seed: maphash.MakeSeed(), listed: hashlru.New[string, renditionID](maxListed),
		verifiedUntil: hashlru.New[string, time.Time](maxRemembered),
		servedAt:      hashlru.New[string, time.Time](maxRemembered),
		pausedUntil:   hashlru.New[verdict.Key, time.Time](maxRemembered),
		publicUntil:   hashlru.New[renditionID, time.Time](maxRemembered),
		parts:         hashlru.New[renditionID, string](maxRemembered),
		extensions:    map[verdict.Key]chan struct{}{},
	}
}

// An answer is the meaning of the response to a check.
type answer uint8

const (
	noVerdict answer = iota
	accepted
	refused
)

// A check asks whether the origin would send a file.
type check struct {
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
func (c *Checker) send(ctx context.Context, k check) (r result) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(k.timeout, func() { cancel(context.DeadlineExceeded) })
	defer timer.Stop()
	req := k.request.HTTP(ctx)
	req.Header.Set("Range", "bytes=0-0")
	outcome.TraceOf(ctx).SetHeaders(req.Header)
	r.res, r.err = c.cfg.Send(req, k.attempts)
	switch {
	case r.err != nil && ctx.Err() != nil:
		r.err = context.Cause(ctx)
	case r.err != nil, sharing.IsFailure(r.res):
	case !sharing.IsFile(r.res) || !hasSize(r.res, k.size): // some origins refuse with a placeholder video
		r.answer = refused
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

// hasSize reports whether a response may be for a file of the given size.
func hasSize(res *http.Response, size int64) bool {
	got := res.ContentLength
	if res.StatusCode == http.StatusPartialContent {
		_, got, _ = rules.ParseContentRange(res.Header.Get("Content-Range"))
	}
	return got == size || got < 0 || size < 0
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
