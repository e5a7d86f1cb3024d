package webrtc

import (
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"strings"
	"time"

	"weir/proxy"
	"weir/splitter/internal/live"
	"weir/splitter/internal/page"
	"weir/splitter/internal/web"
)

const (
	sdpType      = "application/sdp"
	fragmentType = "application/trickle-ice-sdpfrag"
	// sessionPrefix begins the last element of a session's URL, which follows the stream's path. proxy.RedactPath keeps
	// what follows the "=" out of logs.
	sessionPrefix = "/weir-session="

	endpointMethods = "GET, HEAD, POST, OPTIONS"
	sessionMethods  = "GET, HEAD, PATCH, DELETE, OPTIONS"
)

func (s *Server) addRoutes() {
	router := s.cfg.Router
	router.HasWebRTC = true
	router.Handle(
		web.Route{
			Kind: proxy.RouteWebRTC, Suffix: "/whep", Elementary: true, Methods: strings.Split(endpointMethods, ", "),
			Serve: s.withHeaders(endpointMethods, router.WithFeed(s.serveWHEP)),
		},
		web.Route{
			Kind: proxy.RoutePublish, Suffix: "/whip", IsFor: s.cfg.Publishers.Accepts,
			Methods: strings.Split(endpointMethods, ", "), Serve: s.withHeaders(endpointMethods, s.serveWHIP),
		},
		web.Route{ // for all other paths
			Kind: proxy.RouteWebRTC, Suffix: "/whip", Methods: strings.Split(endpointMethods, ", "),
			Serve: s.withHeaders(endpointMethods, refuseWHIP),
		},
		web.Route{Kind: proxy.RoutePublish, Suffix: "/publish", IsFor: s.cfg.Publishers.Accepts, Serve: servePage},
		web.Route{
			Kind: proxy.RouteSession, Prefix: sessionPrefix, Methods: strings.Split(sessionMethods, ", "),
			Serve: s.withHeaders(sessionMethods, s.serveSession),
		},
	)
}

// withHeaders adds the headers for CORS and ICE servers to the responses of serve, and responds to OPTIONS.
func (s *Server) withHeaders(methods string, serve web.Handler) web.Handler {
	return func(w http.ResponseWriter, r *http.Request) bool {
		h := w.Header()
		h.Set("Access-Control-Allow-Origin", "*")
		h.Set("Access-Control-Expose-Headers", "Location, ETag, Link, Accept-Post, Accept-Patch, Weir-Warning")
		h.Set("Cache-Control", "no-store")
		if r.Header["Access-Control-Request-Method"] == nil && methods == endpointMethods {
			for _, server := range s.cfg.iceServers {
				h.Add("Link", server.link(time.Now()))
			}
		}
		if r.Method != http.MethodOptions {
			return serve(w, r)
		}
		h.Set("Allow", methods)
		h.Set("Accept-Post", sdpType)
		h.Set("Access-Control-Allow-Methods", methods)
		h["Access-Control-Allow-Headers"] = r.Header["Access-Control-Request-Headers"]
		h.Set("Access-Control-Max-Age", "86400")
		w.WriteHeader(http.StatusNoContent)
		return true
	}
}

// serveWHEP creates a viewer. The response to GET only reports what WebRTC leaves out of the stream.
func (s *Server) serveWHEP(w http.ResponseWriter, r *http.Request, f *live.Feed) {
	if r.Method != http.MethodPost {
		st, fallback := acquireFor(f, r.URL.RawQuery)
		defer st.release()
		_, warnings := st.describe(false)
		addWarnings(w, append(warnings, fallback...))
		describeEndpoint(w)
		return
	}
	s.serveOffer(w, r, func(c *session, v *proxy.Viewer, o *offer) (endpoint, []string, error) {
		e, warnings, err := newViewer(c, v, f, o)
		if err != nil {
			s.cfg.Feeds.Metrics.CountRefused(proxy.Refused(err).Reason)
		}
		return e, warnings, err
	})
}

// describeEndpoint responds to GET and HEAD. A client recognizes an endpoint by the Content-Type.
func describeEndpoint(w http.ResponseWriter) {
	w.Header().Set("Content-Type", sdpType)
	w.WriteHeader(http.StatusNoContent)
}

func addWarnings(w http.ResponseWriter, warnings []string) {
	for _, text := range warnings {
		w.Header().Add("Weir-Warning", text)
	}
}

func (s *Server) serveWHIP(w http.ResponseWriter, r *http.Request) bool {
	if r.Method == http.MethodPost {
		s.serveOffer(w, r, newPublisher)
	} else {
		describeEndpoint(w)
	}
	return true
}

func refuseWHIP(w http.ResponseWriter, r *http.Request) bool {
	if r.Method == http.MethodPost {
		(&proxy.Refusal{Reason: proxy.ReadOnly, Detail: "this path is not open for publishing (-publish)"}).WriteHTTP(w)
	}
	return r.Method == http.MethodPost
}

func servePage(w http.ResponseWriter, r *http.Request) bool {
	page.Serve(w, r, page.Publisher{Name: proxy.ViewerFrom(r.Context()).Route.Stream[1:]})
	return true
}

// An endpointFunc admits the client of an offer, and chooses the formats of its sections. The warnings say what is
// left out.
type endpointFunc func(*session, *proxy.Viewer, *offer) (e endpoint, warnings []string, err error)

// serveOffer creates a session, and responds with the answer.
func (s *Server) serveOffer(w http.ResponseWriter, r *http.Request, newEndpoint endpointFunc) {
	if !s.allowOffer(w, r) {
		return
	}
	body, ok := readBody(w, r, sdpType)
	if !ok {
		return
	}
	o, err := parseOffer(body)
	if err != nil {
		badRequest(err).WriteHTTP(w)
		return
	}
	c, t, err := s.open(w, r, o, newEndpoint)
	if err != nil {
		proxy.Refused(err).WriteHTTP(w)
		return
	}
	// OBS needs a path from the root, without a query.
	location := url.URL{Path: proxy.ViewerFrom(r.Context()).Route.Stream + sessionPrefix + c.id}
	w.Header().Set("Location", location.EscapedPath())
	w.Header().Set("Accept-Patch", fragmentType)
	respond(w, http.StatusCreated, sdpType, t.ice, o.answer(t))
}

// allowOffer counts an offer or an ICE restart. If it is one too many, allowOffer writes an error response.
func (s *Server) allowOffer(w http.ResponseWriter, r *http.Request) bool {
	wait := s.offers.take(proxy.ViewerFrom(r.Context()).Addr.Addr(), time.Now())
	if wait > 0 {
		(&proxy.Refusal{Reason: proxy.TooFast, RetryAfter: wait, Detail: "too many WebRTC offers"}).WriteHTTP(w)
	}
	return wait == 0
}

// open starts the session of an offer, and adds its warnings to the header of w.
func (s *Server) open(
	w http.ResponseWriter, r *http.Request, o *offer, newEndpoint endpointFunc,
) (c *session, t transport, err error) {
	if !proxy.Wait(r.Context(), s.started) {
		return nil, t, r.Context().Err()
	}
	identity, err := s.identity()
	if err != nil {
		return nil, t, err
	}
	v := *proxy.ViewerFrom(r.Context()) // the session is a viewer of the stream, not an HTTP request
	v.Protocol, v.Path, v.Route = Protocol, v.Route.Stream, proxy.Route{Alias: v.Route.Alias}
	t = transport{fingerprint: identity.Fingerprint, candidates: s.candidates(r)}
	if c, err = s.newSession(&v, o, identity); err != nil {
		return nil, t, err
	}
	defer func() {
		if c.endpoint == nil { // also after a panic
			c.close()
		}
	}()
	e, warnings, err := newEndpoint(c, &v, o)
	addWarnings(w, warnings)
	if err == nil {
		t.ice = c.start(e, o.ice)
	}
	return c, t, err
}

// serveSession serves the URL of a session, whose ID is the only credential that it needs.
func (s *Server) serveSession(w http.ResponseWriter, r *http.Request) bool {
	switch c := s.find(strings.TrimPrefix(proxy.ViewerFrom(r.Context()).Route.Suffix, sessionPrefix)); {
	case r.Method == http.MethodDelete:
		if c != nil { // the client's DTLS alert often comes first, which is no error
			c.stop(errDeleted)
			<-c.done
		}
		w.WriteHeader(http.StatusOK) // OBS accepts no other status
	case c == nil:
		(&proxy.Refusal{Reason: proxy.NotFound, Detail: "this edge has no such WebRTC session"}).WriteHTTP(w)
	case r.Method == http.MethodPatch:
		s.servePatch(w, r, c)
	default:
		w.WriteHeader(http.StatusNoContent)
	}
	return true
}

// servePatch accepts trickled candidates, and restarts ICE if the peer has new credentials (RFC 9725 §4.3).
func (s *Server) servePatch(w http.ResponseWriter, r *http.Request, c *session) {
	body, ok := readBody(w, r, fragmentType)
	if !ok {
		return
	}
	current := c.agent.current()
	remote, err := parseFragment(string(body), current.remote)
	switch match := strings.Trim(r.Header.Get("If-Match"), `"`); {
	case err != nil:
		badRequest(err).WriteHTTP(w)
	case match != "" && match != "*" && match != current.local.ufrag:
		http.Error(w, "Precondition Failed: ICE has been restarted since", http.StatusPreconditionFailed)
	case remote.ufrag == "" || remote == current.remote:
		w.WriteHeader(http.StatusNoContent)
	case s.allowOffer(w, r):
		t := transport{ice: c.restartICE(remote), candidates: s.candidates(r)}
		respond(w, http.StatusOK, fragmentType, t.ice, restartAnswer(c.bundle, t))
	}
}

func respond(w http.ResponseWriter, status int, contentType string, ice iceCredentials, body string) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("Content-Length", fmt.Sprint(len(body)))
	w.Header().Set("ETag", `"`+ice.ufrag+`"`)
	w.WriteHeader(status)
	io.WriteString(w, body) //nolint:errcheck // the session times out
}

// readBody returns the body of a request. If it has another type or is too long, readBody writes an error response.
func readBody(w http.ResponseWriter, r *http.Request, wantType string) (body []byte, ok bool) {
	if got, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); got != wantType {
		http.Error(w, "Unsupported Media Type: the Content-Type must be "+wantType, http.StatusUnsupportedMediaType)
		return nil, false
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxOfferSize))
	if _, isTooLong := errors.AsType[*http.MaxBytesError](err); isTooLong {
		http.Error(w, fmt.Sprintf("Content Too Large: the limit is %d bytes", maxOfferSize),
			http.StatusRequestEntityTooLarge)
	} else if err != nil {
		badRequest(errors.New("the body is incomplete")).WriteHTTP(w)
	}
	return body, err == nil
}

func badRequest(err error) *proxy.Refusal {
	return &proxy.Refusal{Reason: proxy.BadRequest, Detail: err.Error(), Err: err}
}
