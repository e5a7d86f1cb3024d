package sharing

import (
	"hash/maphash"
	"maps"
	"net/http"
	"net/netip"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"weir/cache/internal/media"
	"weir/cache/internal/rules"
	"weir/cache/keys"
	"weir/proxy/policy/search"
	"weir/proxy/sys/hashlru"
	"weir/proxy/sys/moment"
	"weir/proxy/traffic/manifest"
)

const (
	// maxGroups and maxFiles bound the groups and single files that a Memory knows, and maxRefused the viewers.
	maxGroups, maxFiles, maxRefused = 4096, 4096, 1 << 16
	// maxRequiredBytes bounds the header names that are remembered for one directory.
	maxRequiredBytes = 1024

	// GroupTTL is how long the headers that a directory requires are remembered. That expires because origins change, and
	// because viewers with different values of a forwarded header cannot share objects.
	GroupTTL = 10 * time.Minute
	// presumptionTTL is how long viewers use their full key, or skip the fill of a private file, before a fill tries
	// the shared key again.
	presumptionTTL = time.Minute
	// refusalTTL is how long a viewer whose fills have been denied sends its own request at once.
	refusalTTL = 30 * time.Second

	// MinRun is how many files of a group must need parameters or be private in a row for the others to be presumed to,
	// and how many repeats must fail before a repeat adds all headers at once.
	MinRun = 3

	// A group gets one probe per second. If none of its files has been served, ProbeBurst different viewers may probe
	// at once, since the first may well be one whom the origin refuses. Each file also gets one per second with a
	// viewer's parameters, since a signed link is valid for one file.
	probeInterval = time.Second
	ProbeBurst    = 8
	// probeTTL is how long a viewer whose probe has been denied sends no other.
	probeTTL = 10 * time.Second
)

// A group is what the origin requires for the files that have one directory and extension. A directory would be too
// coarse: some origins need a session for their playlists, but not for their segments.
type group struct {
	expires       time.Time
	failedRepeats int
	unserved      int  // fills since one was accepted
	isServed      bool // a fill has been accepted
	isPublic      bool // the last file was served without any of a viewer's parameters, added headers or credentials
	hidesDenials  bool // a probe has been accepted, and no fill since

	needsQuery, private run
	unstorable          run // in spite of the option credential
	needsOwn            run // see MayNeedOwn
	vainPrefetches      run // not in a row

	probes    *rate.Limiter
	lastProbe chan struct{} // closed when it has been answered
}

// A run counts the files in a row that have a property.
type run struct {
	files int
	until time.Time
}

func (r *run) extend()                       { r.files, r.until = r.files+1, time.Now().Add(presumptionTTL) }
func (r *run) isPresumed(now time.Time) bool { return r.files >= MinRun && now.Before(r.until) }

// A refusedViewer is a client with its credentials, in one group.
type refusedViewer struct {
	addr                            netip.Addr
	group, query, identity, headers string
}

// A refusal says when a fill or a probe for a viewer was last denied.
type refusal struct {
	at      time.Time
	path    uint64 // hash
	isProbe bool
}

// A Memory holds what responses have shown about the origin's checks. It is safe for concurrent use.
type Memory struct {
	streams *manifest.Index

	mu          sync.Mutex // serializes the changes of groups
	groups      *hashlru.Map[string, group]
	required    *hashlru.Map[string, requiredHeaders]
	queryUntil  *hashlru.Map[string, time.Time] // by keys.Key.Stream of a shared key
	probedAt    *hashlru.Map[string, time.Time] // likewise; the last probe with parameters
	refused     *hashlru.Map[refusedViewer, refusal]
	lastRefusal moment.Time // of those that are no probes

	manifests  *hashlru.Map[string, manifestRecord] // by keys.Key.Stream
	folders    *hashlru.Map[string, folder]
	keyFolders *hashlru.Map[string, string] // the folder of the playlist, by the host and path of its key
}

// NewMemory returns an empty Memory.
func NewMemory(streams *manifest.Index) *Memory {
	return &Memory{
		streams: streams,
		groups:  hashlru.New[string, group](maxGroups), queryUntil: hashlru.New[string, time.Time](maxFiles),
		required: hashlru.New[string, requiredHeaders](maxGroups), refused: hashlru.New[refusedViewer, refusal](maxRefused),
		probedAt: hashlru.New[string, time.Time](maxFiles), manifests: hashlru.New[string, manifestRecord](maxFiles),
		folders:    hashlru.New[string, folder](maxGroups),
		keyFolders: hashlru.New[string, string](maxGroups),
	}
}

// Ping returns once the locks are free.
func (m *Memory) Ping() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.groups.Len()
	m.required.Len()
	m.queryUntil.Len()
	m.refused.Len()
}

// GroupOf returns the name of the group of a canonical path.
func GroupOf(k keys.Key, name string) string {
	dir, _ := path.Split(name)
	return k.Host() + dir + "*" + path.Ext(name)
}

func (m *Memory) group(k keys.Key, name string) group {
	g, _ := m.groups.Get(GroupOf(k, name))
	if now := time.Now(); !now.Before(g.expires) {
		g.expires, g.failedRepeats = now.Add(GroupTTL), 0
		g.isServed, g.hidesDenials = g.isPublic, false
	}
	return g
}

func (m *Memory) update(k keys.Key, name string, change func(g *group)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	g := m.group(k, name)
	change(&g)
	m.groups.Add(GroupOf(k, name), g)
}

// DenialOf is like the function DenialOf for the file with a key and path, but takes an ambiguous response for a denial
// if the origin is known to deny in that way.
func (m *Memory) DenialOf(k keys.Key, name string, status int, h http.Header) Denial {
	d := DenialOf(media.ClassOfPath(name), status, h)
	if d == MaybeDenied && m.group(k, name).hidesDenials {
		return Denied
	}
	return d
}

// Applies reports whether an ambiguous response to a fill with the headers in sent holds for r too. It does not if r
// has credentials, or what the origin is known to require.
func (m *Memory) Applies(r *Request, sent []string) bool {
	return r.CanValidate(sent, false) && !m.probablyLacksQuery(r)
}

// probablyLacksQuery reports whether r leaves out parameters, and the last file of its group has needed them.
func (m *Memory) probablyLacksQuery(r *Request) bool {
	return r.CanAddQuery() && m.group(r.Key, r.Path).needsQuery.files > 0
}

// lacksRequired reports whether r leaves out a header that another fill has meanwhile found to be required.
func (m *Memory) lacksRequired(r *Request) bool {
	return !r.IsFromPeer && slices.ContainsFunc(m.requiredFor(r).names, func(name string) bool {
		if name == addressStep {
			return r.canNameViewer()
		}
		return r.withheld[name] != nil && r.Header[name] == nil
	})
}

// IsPublic reports whether the last file of a group was served to a fill without anything of a viewer.
func (m *Memory) IsPublic(k keys.Key, name string) bool { return m.group(k, name).isPublic }

// Repeat returns the request to send after the origin has answered r with res, or nil if the fill ends there. It keeps
// enough of the attempts for the viewer's full key and its own request.
func (m *Memory) Repeat(r *Request, res *http.Response, attempts *search.Attempts) *Request {
	if r.IsDocument {
		return r.repeatDocument(res)
	}
	if m.probablyLacksQuery(r) {
		return nil
	}
	d, spare := m.DenialOf(r.Key, r.Path, res.StatusCode, res.Header), attempts.Left()-r.reserve(attempts)
	if d == MaybeDenied && m.lacksRequired(r) { // the viewer starts again with it, and needs the attempts for a search
		return nil
	}
	if d == MaybeDenied && r.isDoubted && spare > 0 { // the doubt has just ended, and the search is still to be made
		again := *r
		return &again
	}
	if d != Denied || spare <= 0 || !r.hasNextStep() {
		return nil
	}
	next := r.nextStep()
	next.isRepeat = true
	if next.hasNextStep() && (spare == 1 || m.group(r.Key, r.Path).failedRepeats >= MinRun) {
		next.addAll()
	}
	return next
}

// Prepare sets up the attempts for sending r. If the origin hides its denials, a request is searched for at other
// origins only once it has the viewer's parameters, or all its headers.
func (m *Memory) Prepare(r *Request, attempts *search.Attempts) {
	attempts.Reserve(r.reserve(attempts))
	if r.IsDocument {
		return
	}
	hasMore := r.hasHidden || r.CanAddQuery() || !r.HasFullKey && r.hasNextStep()
	r.isDoubted = hasMore && m.group(r.Key, r.Path).hidesDenials || m.probablyLacksQuery(r)
	attempts.DoubtLack(r.isDoubted)
}

// reserve returns how many attempts a fill must leave for the steps after it.
func (r *Request) reserve(attempts *search.Attempts) int {
	if r.IsFromPeer || r.IsPersonalFill() || r.IsMadeOwn {
		return 0
	}
	own := min(attempts.Origins(), 2) // it may be redirected to another origin, or have to fail over
	if r.CanAddQuery() {
		return own + 1
	}
	return own
}

// Learn records the last response to a fill. It reports whether viewers with ignored parameters need their full key.
func (m *Memory) Learn(r *Request, res *http.Response) (needsQuery bool) {
	isAccepted := r.IsAccepted(res)
	if isAccepted && r.HasFullKey {
		m.recordQueryNeeded(r)
	}
	m.update(r.Key, r.Path, func(g *group) {
		if isAccepted && r.isRepeat && !r.hasSkipped {
			m.require(r)
		}
		if isAccepted {
			g.accept(r, res)
			return
		}
		g.unserved++
		if r.isRepeat {
			g.failedRepeats++
		}
		d := DenialOf(r.Class, res.StatusCode, res.Header)
		needsQuery = d == Denied || d == MaybeDenied && (g.hidesDenials || g.needsQuery.files > 0) || r.LeadsBack(res)
	})
	return needsQuery && !r.HasFullKey
}

// RecordServed records that the origin has served the edge's anonymous request r, which is no fill.
func (m *Memory) RecordServed(r *Request) {
	if !MayHaveCredential(r.Key.Query) {
		m.update(r.Key, r.Path, func(g *group) { g.isServed, g.isPublic = true, true })
	}
}

func (g *group) accept(r *Request, res *http.Response) {
	g.unserved, g.needsOwn = 0, run{}
	g.isPublic = r.IsPublic() && !r.NamesViewer && !r.HasFullKey && !MayHaveCredential(r.Key.Query)
	if !r.HasFullKey {
		g.needsQuery = run{}
	}
	if g.private.files > 0 && !ForbidsSharing(r.Class, res) {
		g.private = run{}
	}
	if r.hasSkipped { // requiring all headers would split the cache, so the next fill finds those that matter
		g.failedRepeats = 0
		return
	}
	g.isServed, g.hidesDenials = true, false
}

// requiredHeaders are the names of the headers that fills add in one directory. They hold for all its groups, because
// an origin may deny a segment with a redirect to a placeholder, which looks like any other.
type requiredHeaders struct {
	names   []string
	expires time.Time
}

func (m *Memory) requiredFor(r *Request) requiredHeaders {
	known, _ := m.required.Get(r.Key.Host() + path.Dir(r.Path))
	if now := time.Now(); !now.Before(known.expires) {
		return requiredHeaders{expires: now.Add(GroupTTL)}
	}
	return known
}

// require records the headers with which r has been accepted. m.mu must be held.
func (m *Memory) require(r *Request) {
	known := m.requiredFor(r)
	known.names = union(known.names, r.required())
	if len(known.names) <= maxExtraHeaders && len(strings.Join(known.names, "")) <= maxRequiredBytes {
		m.required.Add(r.Key.Host()+path.Dir(r.Path), known)
	}
}

// NeedsQuery reports whether a file is known or presumed to need the ignored parameters. k is its shared key.
func (m *Memory) NeedsQuery(k keys.Key, name string, now time.Time) bool {
	if until, _ := m.queryUntil.Get(k.Stream()); now.Before(until) {
		return true
	}
	g := m.group(k, name)
	return g.needsQuery.isPresumed(now) && !media.ClassOfPath(name).IsManifest()
}

// recordQueryNeeded does not extend what is already remembered, so that the shared key is tried again in time.
func (m *Memory) recordQueryNeeded(r *Request) {
	if !m.NeedsQuery(r.SharedKey, r.Path, time.Now()) {
		m.RequireQuery(r.SharedKey)
		m.update(r.Key, r.Path, func(g *group) { g.needsQuery.extend() })
	}
}

// RequireQuery records that the file with the shared key k needs the ignored parameters.
func (m *Memory) RequireQuery(k keys.Key) {
	m.queryUntil.Add(k.Stream(), time.Now().Add(presumptionTTL))
}

// RecordSharing records whether the origin lets a file be shared.
func (m *Memory) RecordSharing(k keys.Key, name string, isShareable bool) {
	m.update(k, name, func(g *group) {
		g.private.extend()
		if isShareable {
			g.private = run{}
		}
	})
}

// IsPrivate reports whether a file is presumed to be private, or to be served only to a viewer's own request.
func (m *Memory) IsPrivate(k keys.Key, name string) bool {
	g := m.group(k, name)
	return g.private.isPresumed(time.Now()) || g.needsOwn.isPresumed(time.Now())
}

// RecordUnstorable records that the response to a checked request has no-store.
func (m *Memory) RecordUnstorable(r *Request) {
	m.update(r.Key, r.Path, func(g *group) { g.unstorable.extend() })
}

// IsUnstorable is IsPrivate for a checked request.
func (m *Memory) IsUnstorable(k keys.Key, name string) bool {
	g := m.group(k, name)
	return g.unstorable.isPresumed(time.Now())
}

// MayNeedOwn reports whether the failure of a fill that lacks the viewer's credentials may be a refusal, or hide that
// of another origin. status is 0 for a dropped connection, with which SRS refuses.
func (m *Memory) MayNeedOwn(r *Request, status int) bool {
	hasToken := r.LacksTokens() || r.withholds(IsCredentialHeader)
	if !hasToken && !r.withholds(IsCredential) {
		return false
	}
	g := m.group(r.Key, r.Path)
	isUsualRefusal := status == 0 || status == http.StatusInternalServerError // most browsers have a cookie
	return g.hidesDenials || !g.isServed && (hasToken || isUsualRefusal)
}

// RecordNeedsOwn records that the origin has served a viewer's own request after such a failure of its fill.
func (m *Memory) RecordNeedsOwn(r *Request) {
	m.update(r.Key, r.Path, func(g *group) { g.needsOwn.extend() })
}

// RecordVainPrefetch records that no viewer can use the response to a prefetch without another request.
func (m *Memory) RecordVainPrefetch(r *Request) {
	m.update(r.Key, r.Path, func(g *group) {
		if time.Now().After(g.vainPrefetches.until) {
			g.vainPrefetches = run{}
		}
		g.vainPrefetches.extend()
	})
}

// CanPrefetch reports whether the response to r, which no viewer has sent, will probably be of use.
func (m *Memory) CanPrefetch(r *Request) bool {
	g, now := m.group(r.Key, r.Path), time.Now()
	needsViewer := r.AddedHeaders() > 0 || m.probablyLacksQuery(r)
	isPersonal := m.IsOfSession(r.SharedKey, r.Path)
	return !needsViewer && !isPersonal && !g.private.isPresumed(now) && !g.vainPrefetches.isPresumed(now)
}

// IsOfSession reports whether the URL of a file has a session that a manifest has opened for one viewer.
func (m *Memory) IsOfSession(k keys.Key, name string) bool {
	return m.HasSessions(k, name) && (MayHaveCredential(KeyedQuery(k)) || WithoutSession(name) != name)
}

// Describe says what is known about the file of r, for operators. It has names, but no values.
func (m *Memory) Describe(r *Request) (facts []string) {
	add := func(isKnown bool, fact string) {
		if isKnown {
			facts = append(facts, fact)
		}
	}
	add(m.NeedsQuery(r.Key, r.Path, time.Now()), "the origin needs the parameters of -cache.ignore-query")
	add(r.AddedHeaders() > 0, "the origin needs these headers: "+strings.Join(r.required(), ", "))
	add(m.IsPrivate(r.Key, r.Path), "such files are private or refused to a fill, so each viewer's request is proxied")
	add(m.IsForOneViewer(r.Key, r.Path), "the manifest opens a session, so each viewer's request is proxied")
	add(m.IsPublic(r.Key, r.Path), "the origin serves such files without credentials")
	add(r.Class == media.Segment && !m.CanPrefetch(r), "such files are not prefetched")
	return facts
}

func (r *Request) viewer() refusedViewer {
	names := slices.Sorted(maps.Keys(r.withheld))
	headers := rules.VariantOf(names, r.withheld) + rules.VariantOf(r.credentials, r.Header)
	query := trackingParameters.Strip(CredentialsIn(r.ViewerQuery)) // a cache buster makes no new viewer
	return refusedViewer{r.Client, GroupOf(r.Key, r.Path), query, r.identity, headers}
}

var pathSeed = maphash.MakeSeed()

// RecordRefusal records that the origin has denied all fills for a viewer.
func (m *Memory) RecordRefusal(r *Request) { m.refuse(r, false) }

func (m *Memory) refuse(r *Request, isProbe bool) {
	if r.IsFromPeer {
		return
	}
	now := time.Now()
	if !isProbe {
		m.lastRefusal.Store(now)
	}
	m.refused.Add(r.viewer(), refusal{now, maphash.String(pathSeed, r.Path), isProbe})
}

// hasRefusals reports whether IsRefused can be true for any viewer.
func (m *Memory) hasRefusals() bool { return time.Since(m.lastRefusal.Load()) < refusalTTL }

// SendsNoHeaders reports whether every viewer of a media file that has no Authorization makes a request that
// IsForAnyMediaViewer, and that is not IsRefused.
func (m *Memory) SendsNoHeaders(k keys.Key, name string) bool {
	return !m.hasRefusals() && len(m.requiredFor(&Request{Key: k, Path: name}).names) == 0
}

// IsRefused reports whether a fill for the viewer would be in vain, so that its own request costs the origin less.
// servedAt is when a fill last got the file, if any has.
func (m *Memory) IsRefused(r *Request, servedAt time.Time) bool {
	if r.IsDocument || !m.hasRefusals() {
		return false
	}
	last, _ := m.refused.Get(r.viewer())
	if last.isProbe || time.Since(last.at) >= refusalTTL || servedAt.After(last.at) {
		return false
	}
	g := m.group(r.Key, r.Path)
	return last.path == maphash.String(pathSeed, r.Path) || !g.isPublic || g.unserved >= MinRun
}

// Probe decides whether a viewer sends its own request instead of sharing an ambiguous response with the given status,
// whose fill has had the headers in sent. If so, it must call end when that request has been answered or has failed.
// Otherwise wait may be the channel of another viewer's probe, after which the lookup should be repeated.
func (m *Memory) Probe(r *Request, status int, sent []string) (end func(), wait <-chan struct{}) {
	g := m.group(r.Key, r.Path)
	isOpen := g.isServed && !r.withholds(IsCredential) // otherwise the served files may have been a preview
	isOrdinary := isOpen && g.unserved < MinRun        // as for a segment that is requested too early
	if !r.CanAddQuery() && (isOrdinary || !r.HasUntriedHeaders(status, sent)) {
		return nil, nil
	}
	last, _ := m.refused.Get(r.viewer())
	if time.Since(last.at) < probeTTL {
		return nil, nil
	}
	m.update(r.Key, r.Path, func(g *group) {
		if g.probes == nil {
			g.probes = rate.NewLimiter(rate.Every(probeInterval), ProbeBurst)
		}
		if isOpen {
			g.probes.SetBurst(1)
		}
		probedAt, _ := m.probedAt.Get(r.Key.Stream())
		isFileDue := r.CanAddQuery() && time.Since(probedAt) >= probeInterval
		if !g.probes.Allow() && !isFileDue {
			wait = g.lastProbe
			return
		}
		if r.CanAddQuery() {
			m.probedAt.Add(r.Key.Stream(), time.Now())
		}
		done := make(chan struct{})
		g.lastProbe, end = done, sync.OnceFunc(func() { close(done) })
	})
	if end != nil {
		m.refuse(r, true)
	}
	return end, wait
}

// LearnFromOwn records the response to a viewer's own request, and reports whether the origin has served a probe. The
// file has then just appeared, or its denials are hidden. The next fill shows which.
func (m *Memory) LearnFromOwn(r *Request, res *http.Response) bool {
	if last, _ := m.refused.Get(r.viewer()); !last.isProbe || !r.IsAccepted(res) {
		return false
	}
	m.refused.Remove(r.viewer())
	m.update(r.Key, r.Path, func(g *group) { g.hidesDenials = true })
	return true
}
