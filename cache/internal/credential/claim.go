package credential

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"weir/cache/internal/check"
	"weir/cache/internal/sharing"
	"weir/cache/keys"
	"weir/proxy"
	"weir/proxy/policy/search"
	"weir/proxy/policy/verdict"
)

// A scope is what a viewer's verdict covers.
type scope uint8

const (
	oneFile   scope = iota
	openFiles       // those of the rendition that the origin gives to anyone
	allFiles        // of the rendition
)

// A Claim is one viewer's request for a file. It is immutable.
type Claim struct {
	checker     *Checker
	verdicts    *verdict.Table
	own         sharing.Request
	credentials string
	rendition   check.Scope
	held        scope // oneFile unless the viewer had a verdict on the rendition when the request began
	expires     time.Time
	isRepeat    bool // the origin has refused the file to a stranger
}

// Begin returns the claim of a checked request.
func (c *Checker) Begin(r sharing.Request) *Claim {
	k := &Claim{checker: c, verdicts: c.cfg.Verdicts, own: r}
	if r.IsFromPeer { // that edge checks its viewer
		return k
	}
	k.credentials, k.rendition = r.Credentials(), c.cfg.Renditions.RenditionOf(r.Key.ID)
	if k.rendition == 0 {
		if _, ok := k.verdicts.Use(k.groupKey()); ok {
			k.own.Standing = sharing.KnownViewer
		}
		return k
	}
	c.awaitExtension(k.key(allFiles))
	if expires, ok := k.verdicts.Use(k.key(allFiles)); ok {
		k.held, k.expires = allFiles, expires
	} else if _, ok := k.verdicts.Use(k.key(openFiles)); ok {
		k.held = openFiles
	}
	return k
}

func (k *Claim) key(s scope) verdict.Key {
	name := k.own.Key.ID
	if s != oneFile {
		name = strconv.FormatUint(uint64(k.rendition), 16)
	}
	return verdict.Key{Addr: k.own.Client, Credentials: k.credentials, Scope: strconv.Itoa(int(s)) + name}
}

// groupKey is the key of an entry that makes the viewer a sharing.KnownViewer. It admits to nothing.
func (k *Claim) groupKey() verdict.Key {
	key := k.key(oneFile)
	key.Scope = "group " + sharing.GroupOf(k.own.Key, k.own.Path)
	return key
}

// openKey is the key of the verdict that the file is open.
func (k *Claim) openKey() verdict.Key { return verdict.Key{Scope: "open " + k.own.Key.ID} }

// fileKey is the key of a verdict on Request.
func (k *Claim) fileKey() verdict.Key {
	if k.held == openFiles {
		return k.openKey()
	}
	return k.key(oneFile)
}

// IsWithoutCredentials reports whether Request leaves out the viewer's credentials.
func (k *Claim) IsWithoutCredentials() bool { return k.held == openFiles }

// WithCredentials returns the claim to continue with after the origin has refused a Request without them.
func (k *Claim) WithCredentials() *Claim {
	own := *k
	own.held, own.isRepeat = oneFile, k.IsWithoutCredentials()
	return &own
}

// Request returns what a fill sends for the viewer.
func (k *Claim) Request() sharing.Request {
	r := k.own
	switch k.held {
	case openFiles:
		return r.ForAnyAddress()
	case allFiles:
		r.Standing = sharing.AcceptedViewer
	}
	return r
}

// Accept records that the origin has served Request. Another edge that serves it from its cache reports a verdict
// that has expired, which must not start a grace period.
func (k *Claim) Accept(expires time.Time) {
	if !expires.After(time.Now()) {
		return
	}
	k.checker.noteServed(&k.own)
	if !k.own.IsFromPeer && k.held != allFiles {
		k.verdicts.Accept(k.fileKey(), expires)
		k.verdicts.Accept(k.groupKey(), expires)
	}
}

// Refuse records that the origin has not served Request. If the file may just be missing, the viewer keeps its verdict
// on the whole rendition.
func (k *Claim) Refuse(d sharing.Denial) {
	k.verdicts.Revoke(k.fileKey())
	k.verdicts.Revoke(k.groupKey())
	k.verdicts.Revoke(k.key(openFiles))
	if d == sharing.Denied || k.held != allFiles {
		k.verdicts.Revoke(k.key(allFiles))
	}
}

// A Decision says whether a viewer gets the cached file. If not, it gets Response or Err. Without either, its own
// request is proxied.
type Decision struct {
	IsAdmitted bool
	Expires    time.Time      // of the verdict that admits it
	Response   *http.Response // the caller closes it
	Err        error
}

// Decide waits for a check unless the viewer has a verdict. size is that of the cached file, or -1.
func (k *Claim) Decide(ctx context.Context, size int64, attempts *search.Attempts) Decision {
	if k.held == allFiles {
		k.renew(size)
		return Decision{IsAdmitted: true, Expires: k.expires}
	}
	d := k.decideFile(ctx, size, attempts)
	switch {
	case !d.IsAdmitted:
	case k.held == openFiles, k.rendition == 0:
		k.renew(size)
	case d.Expires.After(time.Now()):
		if end := k.checker.beginExtension(k.key(allFiles)); end != nil {
			k.checker.spawn(func(ctx context.Context) { k.extend(ctx, size, d.Expires) }, end)
		}
	}
	return d
}

func (k *Claim) decideFile(ctx context.Context, size int64, attempts *search.Attempts) Decision {
	file, rendition := k.fileKey(), k.key(allFiles)
	if expires, ok := k.verdicts.Use(file); ok && (k.rendition == 0 || expires.After(time.Now())) {
		return Decision{IsAdmitted: true, Expires: expires}
	}
	request, timeout := k.Request(), k.checker.cfg.Timeout
	if k.verdicts.IsInGrace(file) || k.verdicts.IsInGrace(rendition) {
		timeout = min(timeout, renewalTimeout)
	}
	r := k.checker.send(ctx, question{&request, size, timeout, attempts})
	switch {
	case r.answer == accepted:
		r.close()
		k.Accept(r.expires)
		return Decision{IsAdmitted: true, Expires: r.expires}
	case r.answer == refused && k.IsWithoutCredentials():
		r.close()
		k.Refuse(sharing.Denied)
		return k.WithCredentials().Decide(ctx, size, attempts)
	case r.answer == refused, k.isDropped(r, rendition), k.isDropped(r, file):
		k.Refuse(sharing.Denied)
	case ctx.Err() != nil: // a viewer that hangs up must not start its own grace period
	case k.verdicts.Fail(rendition) || k.verdicts.Fail(file):
		r.close()
		return Decision{IsAdmitted: true}
	}
	return r.forViewer()
}

// forViewer passes the result of a check on, unless it depends on the check's range.
func (r result) forViewer() Decision {
	if r.err != nil {
		return Decision{Err: proxy.Refused(r.err)}
	}
	if code := r.res.StatusCode; code == http.StatusPartialContent || code == http.StatusRequestedRangeNotSatisfiable {
		r.close()
		return Decision{}
	}
	return Decision{Response: r.res}
}

// renew checks an admitted viewer in the background if its verdict is about to expire.
func (k *Claim) renew(size int64) {
	key := k.key(k.held)
	end := k.verdicts.BeginRenewal(key)
	if end == nil {
		return
	}
	k.checker.spawn(func(ctx context.Context) {
		if k.held == allFiles && k.renewByPart(ctx) {
			return
		}
		r := k.checker.send(ctx, question{request: &k.own, size: size, timeout: renewalTimeout})
		r.close()
		switch {
		case r.answer == refused || k.isDropped(r, key):
			k.verdicts.Revoke(key)
			k.verdicts.Revoke(k.key(oneFile))
		case r.answer == noVerdict:
			k.verdicts.Fail(key)
		case k.held == oneFile:
			k.verdicts.Accept(key, r.expires)
		default:
			k.extend(ctx, size, r.expires)
		}
	}, end)
}

// renewByPart reports whether a check of a partial segment has renewed the verdict on the rendition.
func (k *Claim) renewByPart(ctx context.Context) bool {
	name, ok := k.checker.parts.Get(k.rendition)
	if !ok {
		return false
	}
	part := *k
	part.own.Name, part.own.Path = name, keys.PathOf(name)
	part.own.Key.ID = "part " + keys.HostPrefix(k.own.Key.ID) + name
	r := k.checker.send(ctx, question{request: &part.own, size: -1, timeout: renewalTimeout})
	r.close()
	if r.answer != accepted || part.answerToStranger(ctx, -1) != refused {
		return false
	}
	k.verdicts.Accept(k.key(allFiles), r.expires)
	return true
}

// isDropped reports whether the origin closes this viewer's connections, although it has served another viewer since
// the verdict with the given key expired. That is how nginx's status 444 refuses.
func (k *Claim) isDropped(r result, key verdict.Key) bool {
	if !sharing.IsDropped(r.err) {
		return false
	}
	expires, _ := k.verdicts.Use(key)
	servedAt, _ := k.checker.servedAt.Get(sharing.GroupOf(k.own.Key, k.own.Path))
	return !expires.IsZero() && servedAt.After(expires) && time.Since(servedAt) < renewalTimeout
}
