// Package api serves version 1 of the admin API, which openapi.yaml specifies.
//
// Its only state is the history of the load, and it leaves authorization to package admin. Handlers report errors as
// *problem.Details. In a cluster, viewers, bans and loads are requested from the other edges on demand.
package api

import (
	"bytes"
	"compress/gzip"
	"context"
	_ "embed" // for the OpenAPI document
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"go.yaml.in/yaml/v3"

	"weir/admission"
	"weir/cache"
	"weir/cmd/weir/internal/node/chain"
	"weir/cmd/weir/internal/node/channellist"
	"weir/passthrough"
	"weir/passthrough/origin"
	"weir/proxy/format/problem"
	"weir/proxy/monitor/outcome"
	"weir/proxy/monitor/stream"
	"weir/proxy/server/admin"
	"weir/proxy/server/cluster"
	"weir/proxy/traffic/roster"
	"weir/splitter"
)

// Prefix starts the path of every route.
const Prefix = "/api/v1"

// RetryAfter is the Retry-After header of a change that is refused for now, in seconds.
const RetryAfter = "1"

// An Operator carries out orders for admission control in all processes of this node, and stores the bans.
type Operator interface {
	admission.Operator
	Ban(p netip.Prefix, d time.Duration) (until time.Time, err error)
}

// Config holds the API's dependencies.
type Config struct {
	Admin       *admin.Admin
	Gate        *admission.Gate
	Operator    Operator
	Splitter    *splitter.Splitter // nil if it is not in -mode
	Cache       *cache.Cache       // likewise
	Relay       *passthrough.Relay // likewise
	Members     *cluster.Cluster   // nil unless the node is in a cluster
	Outcomes    *outcome.Recorder
	Balancer    *origin.Balancer
	Cluster     *cluster.Cluster // Members if that has keys, and otherwise nil
	Bans        BanStore         // nil if Cluster is
	Roster      *roster.Roster   // likewise
	Sources     SourceStore
	Pushes      PushStore
	VOD         *splitter.VODLibrary
	Listeners   []ViewerListener
	Public      PublicAddress
	Settings    func() []Setting
	Metrics     prometheus.Registerer
	Lists       func() []channellist.Status
	Modes       []string     // in the order of the handler chain
	CustomModes []string     // those of Modes that are not built in
	Chain       *chain.Chain // of Modes
	Rules       func() *RuleConfig

	CertificateName func() string
	KeepsState      func() bool
	// Reload applies the changed configuration. Its errors are like those of RecordToken.
	Reload func() (ReloadResult, error)
	// SetLadder stores and applies a ladder, or with nil removes it. Its errors are like those of RecordToken.
	SetLadder func(path string, members []string) error
	// RecordToken adds a record at all edges, and stores it. Errors that the client can correct are *problem.Details.
	RecordToken func(admission.TokenRecord) error
	// DisconnectPublisher ends a publisher in any process of this node, and reports whether there was one.
	DisconnectPublisher func(id string) bool
	// DrainEverywhere starts or ends the drain of an origin at all edges. Its errors are like those of RecordToken.
	DrainEverywhere func(name string, on bool) error
	// OriginSessions covers all processes of this node.
	OriginSessions func(context.Context) OriginSessions
}

// A Server is the API's handler.
type Server struct {
	http.Handler

	cfg      Config
	channels []string // paths of the linear channels
	states   *stream.StateTracker
	process  *prometheus.Registry // has only the process metrics, which are cheap to gather
	tests    chan struct{}        // a semaphore for source tests
	samples  loadSampleLog
	alerts   alertGauges
	natural  atomic.Pointer[naturalSortKeys] // of the last sorted list
	editing  sync.Mutex                      // serializes the changes that read before they write
}

// New returns the API of a node.
func New(cfg Config) *Server {
	s := &Server{
		cfg: cfg, states: cfg.Balancer.Streams(), process: prometheus.NewRegistry(),
		tests: make(chan struct{}, maxSourceTests), channels: cfg.VOD.LinearChannels(),
		alerts: newAlertGauges(cfg.Metrics),
	}
	s.states.Alerts.Add(s.healthAlerts, s.pushAlerts, s.timeshiftAlerts, s.viewerAlerts, cfg.Outcomes.BalancerAlerts)
	s.states.Alerts.Add(s.receptionAlerts)
	s.process.MustRegister(collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	cfg.Metrics.MustRegister(&receptionCollector{server: s})
	mux := http.NewServeMux()
	for pattern, h := range s.routes() {
		method, path, _ := strings.Cut(pattern, " ")
		mux.Handle(method+" "+Prefix+path, h)
	}
	s.Handler = mux
	s.routeControl()
	return s
}

func (s *Server) routes() map[string]handler {
	return map[string]handler{
		"GET /openapi.json":         returning(func(*http.Request) (json.RawMessage, error) { return document() }),
		"GET /node":                 returning(s.node),
		"PATCH /node":               returning(s.patchNode),
		"GET /node/history":         returning(s.history),
		"GET /alerts":               returning(s.listAlerts),
		"GET /previews/{path...}":   s.servePreview,
		"GET /streams":              returning(s.listStreams),
		"GET /streams/{path...}":    returning(s.stream),
		"GET /snapshots/{path...}":  s.serveSnapshot,
		"GET /sources":              returning(s.listSources),
		"GET /sources/{path...}":    returning(s.source),
		"PUT /sources/{path...}":    s.saveSource,
		"PATCH /sources/{path...}":  s.saveSource,
		"DELETE /sources/{path...}": noContent(s.deleteSource),
		"POST /source-tests":        returning(s.testSource),
		"GET /channel-lists":        returning(s.listChannelLists),
		"GET /vod":                  returning(s.listVOD),
		"GET /vod/{path...}":        returning(s.vodAsset),
		"GET /srt-connections":      returning(s.listSRTConnections),
		"GET /publishers":           returning(s.listPublishers),
		"DELETE /publishers/{id}":   noContent(s.disconnectPublisher),
		"GET /pushes":               returning(s.listPushes),
		"GET /pushes/{id}":          returning(s.push),
		"PUT /pushes/{id}":          s.savePush,
		"PATCH /pushes/{id}":        s.savePush,
		"DELETE /pushes/{id}":       noContent(s.deletePush),
		"GET /ladders":              returning(s.listLadders),
		"GET /ladders/{path...}":    returning(s.ladder),
		"PUT /ladders/{path...}":    s.putLadder,
		"DELETE /ladders/{path...}": noContent(s.deleteLadder),
		"GET /viewers":              returning(s.listViewers),
		"DELETE /viewers/{id}":      noContent(s.disconnectViewer),
		"GET /bans":                 returning(s.listBans),
		"PUT /bans/{address...}":    noContent(s.addBan),
		"DELETE /bans/{address...}": noContent(s.liftBan),
		"GET /blocks":               returning(s.listBlocks),
		"DELETE /blocks/{addr...}":  noContent(s.liftBlocks),
		"GET /tokens":               returning(s.listTokens),
		"POST /tokens":              s.createToken,
		"DELETE /tokens/{id}":       noContent(s.revokeToken),
		"GET /origins":              returning(s.listOrigins),
		"PATCH /origins/{name...}":  s.patchOrigin,
		"GET /origin-sessions":      returning(s.originSessions),
		"GET /timeshift":            returning(s.timeshift),
		"GET /cache":                returning(s.cache),
		"GET /cache/objects":        returning(s.listObjects),
		"POST /cache/purge":         returning(s.purge),
		"GET /rules":                returning(s.listRules),
		"GET /explain":              returning(s.explain),
		"GET /config":               returning(s.config),
		"POST /config/reload":       returning(s.reload),
		"GET /cluster":              returning(s.cluster),
		"GET /requests":             s.serveRequests,
		"GET /events":               s.serveEvents,
		"GET /events/recent":        returning(s.recentEvents),
	}
}

//go:embed openapi.yaml
var documentYAML []byte

// document returns the OpenAPI document as JSON.
var document = sync.OnceValues(func() (json.RawMessage, error) {
	var tree any
	if err := yaml.Unmarshal(documentYAML, &tree); err != nil {
		return nil, err
	}
	return json.Marshal(tree)
})

// A handler serves one operation. If it returns an error, it has written nothing.
type handler func(http.ResponseWriter, *http.Request) error

func (h handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := h(w, r); err != nil {
		p, ok := errors.AsType[*problem.Details](err)
		if !ok {
			p = problem.New(http.StatusInternalServerError, "%v", err)
		}
		if p.Status == http.StatusServiceUnavailable {
			w.Header().Set("Retry-After", RetryAfter)
		}
		p.Write(w)
	}
}

// returning adapts a function whose result is the body of a 200 response.
func returning[T any](f func(*http.Request) (T, error)) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		body, err := f(r)
		if err != nil {
			return err
		}
		return writeJSON(w, r, http.StatusOK, body)
	}
}

// noContent adapts an action that responds with 204.
func noContent(f func(*http.Request) error) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		err := f(r)
		if err == nil {
			w.WriteHeader(http.StatusNoContent)
		}
		return err
	}
}

// minCompressedSize is the size from which responses are compressed, in bytes.
const minCompressedSize = 16 << 10

// gzipWriters saves a megabyte of allocations per response.
var gzipWriters = sync.Pool{New: func() any {
	zip, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // fails only for an invalid level
	return zip
}}

func writeJSON(w http.ResponseWriter, r *http.Request, code int, v any) error {
	var body bytes.Buffer
	enc := json.NewEncoder(&body)
	enc.SetEscapeHTML(false) // URLs contain "&"
	if err := enc.Encode(v); err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/json")
	to := io.Writer(w)
	if body.Len() >= minCompressedSize && strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		w.Header().Set("Content-Encoding", "gzip")
		zip := gzipWriters.Get().(*gzip.Writer)
		zip.Reset(w)
		defer gzipWriters.Put(zip)
		defer zip.Close()
		to = zip
	}
	w.WriteHeader(code)
	body.WriteTo(to) //nolint:errcheck // the client has disconnected
	return nil
}

// maxBodySize limits a request body, in bytes.
const maxBodySize = 64 << 10

// readBody returns the body of r, which must be a JSON object.
func readBody(r *http.Request) ([]byte, error) {
	body, err := io.ReadAll(io.LimitReader(r.Body, maxBodySize+1))
	switch {
	case len(body) > maxBodySize:
		return nil, problem.New(http.StatusRequestEntityTooLarge, "the body may have at most %d bytes", maxBodySize)
	case err != nil || !json.Valid(body) || bytes.TrimSpace(body)[0] != '{':
		return nil, badRequest("the body must be a JSON object")
	}
	return body, nil
}

// decode sets the fields of v that body has. An unknown field is an error, so that a typo is not silently ignored.
func decode(body []byte, v any) error {
	dec := json.NewDecoder(bytes.NewReader(body))
	dec.DisallowUnknownFields()
	err := dec.Decode(v)
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return badRequest("%s must be of type %s", e.Field[strings.LastIndexByte(e.Field, '.')+1:], e.Type)
	} else if err != nil {
		return badRequest("%.100s", strings.TrimPrefix(err.Error(), "json: "))
	}
	return nil
}

func readJSON(r *http.Request, v any) error {
	body, err := readBody(r)
	if err != nil {
		return err
	}
	return decode(body, v)
}

func badRequest(format string, args ...any) error {
	return problem.New(http.StatusBadRequest, format, args...)
}
