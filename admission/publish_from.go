package admission

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"net/http"
	"path"
	"slices"
	"strings"

	lru "github.com/hashicorp/golang-lru/v2"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/traffic/httprule"
)

// An address that is not in -admission.publish-from may neither publish here, nor write through this edge at an HTTP
// origin. Check judges the method. A POST may be a viewer's, for WHEP, a DRM license or analytics, so the middleware
// judges that by its header and body.

var errUnlistedPublisher = &proxy.Refusal{
	Reason: proxy.Forbidden, Detail: "this address may not publish",
	Err: outcome.AdmissionError("address is not in -admission.publish-from"),
}

var errUnlistedWriter = &proxy.Refusal{
	Reason: proxy.Forbidden, Detail: "this address may not write here",
	Err: outcome.AdmissionError("address is not in -admission.publish-from, and no rule has the option allow-writes"),
}

// viewerMethods only read, apart from POST.
var viewerMethods = []string{
	http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace, http.MethodPost, "PROPFIND", "QUERY", "REPORT",
	"SEARCH",
}

// checkUnlisted returns a refusal if the method or the URL shows that v publishes or writes.
func (g *Gate) checkUnlisted(v *proxy.Viewer) error {
	isWHIP := v.Method == http.MethodPost && strings.EqualFold(path.Base(v.Path), "whip")
	switch {
	case v.Publish:
		return errUnlistedPublisher
	case v.Protocol != "http":
		return nil
	case isWHIP, v.Method == "SOURCE":
		return errUnlistedPublisher
	case slices.Contains(viewerMethods, v.Method), g.sessions.has(v), allowsWrites(g.o.rules, v.Path):
		return nil
	}
	return errUnlistedWriter
}

// allowsWrites reports whether a rule has the option allow-writes for a path. rules may be nil.
func allowsWrites(rules func() *httprule.Set, path string) bool {
	return rules != nil && rules().AppendMatches(nil, path).AllowsWrites()
}

// serveUnlistedPost forwards the POST of such an address, unless it stands for another method or offers media.
func (m *middleware) serveUnlistedPost(w http.ResponseWriter, r *http.Request, plan *responsePlan) {
	mayWrite := allowsWrites(m.rules, r.URL.Path)
	kind, err := classifyPost(r)
	switch {
	case err != nil:
		m.viewers.refusePost(w, r, &proxy.Refusal{Reason: proxy.BadRequest, Err: err})
	case kind == sendingOffer:
		m.viewers.refusePost(w, r, errUnlistedPublisher)
	case !mayWrite && (kind == oversizedPost || overridesWithWrite(r)):
		m.viewers.refusePost(w, r, errUnlistedWriter)
	case kind == receivingOffer:
		m.serveOffer(w, r, plan)
	default:
		m.follow(w, r, plan)
	}
}

// serveOffer forwards an offer that seems to only receive. It withholds an answer which shows that the origin takes the
// client for an encoder, and otherwise records the session.
func (m *middleware) serveOffer(w http.ResponseWriter, r *http.Request, plan *responsePlan) {
	r.Header.Del("Accept-Encoding")
	answer := &answerWriter{ResponseWriter: w, status: http.StatusOK}
	m.follow(answer, r, plan)
	if answer.isOversized || (answer.status < http.StatusMultipleChoices && isAnswerToEncoder(answer.body.Bytes())) {
		clear(w.Header())
		m.viewers.refusePost(w, r, errUnlistedPublisher)
		return
	}
	location := w.Header().Get("Location")
	if session, err := r.URL.Parse(location); answer.status == http.StatusCreated && location != "" && err == nil {
		m.viewers.whepSessions().add(path.Clean(session.Path))
	}
	w.WriteHeader(answer.status)
	w.Write(answer.body.Bytes()) // the client sees a failure
}

func (g *Gate) refusePost(w http.ResponseWriter, r *http.Request, refusal *proxy.Refusal) {
	g.logRefusal(proxy.ViewerFrom(r.Context()), refusal) // it returns its argument
	if r.Header["Origin"] != nil {
		w.Header().Set("Access-Control-Allow-Origin", "*")
	}
	refusal.WriteHTTP(w)
}

func overridesWithWrite(r *http.Request) bool {
	return slices.ContainsFunc(httprule.MethodOverrides(r), func(method string) bool {
		return !slices.Contains(viewerMethods, strings.ToUpper(method))
	})
}

// maxWHEPSessions bounds a whepSessions. An origin ends a forgotten session when its connection does.
const maxWHEPSessions = 1 << 16

// whepSessions holds the hashed canonical paths of the sessions that origins have created for offers that only receive.
type whepSessions struct {
	paths *lru.Cache[uint64, struct{}]
}

func newWHEPSessions() whepSessions {
	paths, _ := lru.New[uint64, struct{}](maxWHEPSessions) // fails only for a size below 1
	return whepSessions{paths}
}

func (g *Gate) whepSessions() whepSessions { return g.sessions }

// sessionID returns a hash that is the same in the next process, and that no other path can be found for.
func sessionID(path string) uint64 {
	sum := sha256.Sum256([]byte(path))
	return binary.BigEndian.Uint64(sum[:])
}

func (s whepSessions) add(path string) { s.paths.Add(sessionID(path), struct{}{}) }

// has reports whether v updates or ends a session. One that another edge has created is known only by its URL, such as
// /cam/whep/ID.
func (s whepSessions) has(v *proxy.Viewer) bool {
	if v.Method != http.MethodPatch && v.Method != http.MethodDelete {
		return false
	}
	isNamedSo := path.Base(path.Dir(v.Path)) == "whep" && path.Ext(v.Path) == ""
	return s.paths.Contains(sessionID(v.Path)) || (isNamedSo && httprule.HasOneReading(v.Path, v.EscapedPath()))
}

// An answerWriter holds back the response to an offer.
type answerWriter struct {
	http.ResponseWriter
	status      int
	body        bytes.Buffer
	isOversized bool
}

// Unwrap supports http.ResponseController.
func (w *answerWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (w *answerWriter) WriteHeader(status int) { w.status = max(status, http.StatusOK) }

// Write implements io.Writer.
func (w *answerWriter) Write(b []byte) (int, error) {
	w.isOversized = w.isOversized || w.body.Len()+len(b) > maxOfferSize
	if w.isOversized {
		return 0, errUnlistedPublisher
	}
	return w.body.Write(b)
}

// FlushError keeps http.ResponseController from sending the header.
func (w *answerWriter) FlushError() error { return nil }
