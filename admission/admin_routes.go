package admission

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"weir/admission/addresses"
	"weir/proxy/format/problem"
)

const (
	defaultListLimit = 100    // entries in an admin API list without ?limit
	maxListLimit     = 10_000 // highest value of ?limit
)

// An Operator carries out those orders of an operator that reach beyond one process. A Gate applies them only to
// itself. Errors that the client can correct are *problem.Details.
type Operator interface {
	// ListViewers takes the parameters limit, address, user, path, token_id and before, which is an ID. path_contains
	// and user_contains select by a text in any case. connected=true leaves out the HTTP viewers that are between two
	// requests, and publishers=false the slots of publishers.
	ListViewers(ctx context.Context, query url.Values) (ViewerList, error)
	// Kick disconnects a viewer, and blocks it from that stream for d.
	Kick(ctx context.Context, id string, d time.Duration) (ViewerStatus, error)
	// Block extends a kick at another edge to this one. It uses the address, the user and the path of v.
	Block(ctx context.Context, v ViewerStatus, d time.Duration) error
	// LiftBan lifts the ban of an address or a listed prefix, clears its history, and returns it as listed.
	LiftBan(address string) (lifted string, err error)
}

// A KickResult is the response of DELETE /viewers/ID.
type KickResult struct {
	Expelled ViewerStatus `json:"expelled"`
}

// Routes returns the routes that other edges and processes call. The admin API serves them below /admission, and
// authorizes the requests. Their JSON is shared with other releases.
//
//	GET /viewers         a ViewerList
//	DELETE /viewers/ID   ?for=1m: a KickResult
//	PUT /blocks          ?address=IP&user=NAME&path=STREAM&for=1m
//	GET /blocks          a BlockList
//	DELETE /blocks/ADDR  ends the blocks of an address or prefix
//	GET /bans            ?limit=N: a BanList
//	DELETE /bans/ADDR    {"lifted": ADDR}
//	GET /streams         ?limit=N: the streams by their number of viewers
func (g *Gate) Routes(op Operator) http.Handler {
	mux := http.NewServeMux()
	s := routes{g, op}
	for pattern, h := range map[string]route{
		"GET /viewers":             s.listViewers,
		"DELETE /viewers/{id}":     s.kick,
		"PUT /blocks":              s.block,
		"GET /blocks":              s.listBlocks,
		"DELETE /blocks/{addr...}": s.liftBlocks,
		"GET /bans":                s.listBans,
		"DELETE /bans/{addr...}":   s.liftBan,
		"DELETE /bans":             s.liftBan, // avoids a redirect, which would lose the mount prefix
		"GET /streams":             s.listStreams,
	} {
		mux.Handle(pattern, h)
	}
	return mux
}

// A route returns the body of a JSON response, or nil for 204.
type route func(*http.Request) (any, error)

func (f route) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := f(r)
	switch p, isProblem := errors.AsType[*problem.Details](err); {
	case isProblem:
		http.Error(w, p.Detail, p.Status)
	case err != nil:
		http.Error(w, err.Error(), http.StatusInternalServerError)
	case body == nil:
		w.WriteHeader(http.StatusNoContent)
	default:
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(body) // fails only if the client has disconnected
	}
}

type routes struct {
	gate *Gate
	op   Operator
}

func (s routes) listViewers(r *http.Request) (any, error) {
	return s.op.ListViewers(r.Context(), r.URL.Query())
}

func (s routes) kick(r *http.Request) (any, error) {
	d, err := ParseFor(r.URL.Query(), DefaultKickDuration)
	if err != nil {
		return nil, err
	}
	viewer, err := s.op.Kick(r.Context(), r.PathValue("id"), d)
	return KickResult{viewer}, err
}

func (s routes) block(r *http.Request) (any, error) {
	q := r.URL.Query()
	d, err := ParseFor(q, DefaultKickDuration)
	if err != nil {
		return nil, err
	}
	viewer := ViewerStatus{Address: q.Get("address"), User: q.Get("user"), Path: q.Get("path")}
	return nil, s.op.Block(r.Context(), viewer, d)
}

// BlockQuery returns the query of PUT /blocks.
func BlockQuery(v ViewerStatus, d time.Duration) url.Values {
	return url.Values{"address": {v.Address}, "user": {v.User}, "path": {v.Path}, "for": {d.String()}}
}

func (s routes) listBlocks(*http.Request) (any, error) { return s.gate.ListBlocks(), nil }

func (s routes) liftBlocks(r *http.Request) (any, error) {
	p, err := addresses.ParseBan(r.PathValue("addr"))
	if err != nil {
		return nil, badRequest("%v", err)
	}
	s.gate.LiftBlocks(p)
	return nil, nil
}

func (s routes) listBans(r *http.Request) (any, error) {
	limit, err := ParseLimit(r.URL.Query())
	if err != nil {
		return nil, err
	}
	return s.gate.ListBans(limit), nil
}

func (s routes) liftBan(r *http.Request) (any, error) {
	lifted, err := s.op.LiftBan(r.PathValue("addr"))
	return map[string]string{"lifted": lifted}, err
}

func (s routes) listStreams(r *http.Request) (any, error) {
	limit, err := ParseLimit(r.URL.Query())
	if err != nil {
		return nil, err
	}
	return s.gate.listStreams(limit), nil
}

// ParseLimit returns the parameter limit of a request for a list, or its default.
func ParseLimit(query url.Values) (int, error) {
	text := query.Get("limit")
	if text == "" {
		return defaultListLimit, nil
	}
	limit, err := strconv.Atoi(text)
	if err != nil || limit < 1 || limit > maxListLimit {
		return 0, badRequest("limit must be a number from 1 to %d", maxListLimit)
	}
	return limit, nil
}

// ParseFor returns the parameter for of a kick or a ban, such as 90s or 24h, or otherwise if it is absent.
func ParseFor(query url.Values, otherwise time.Duration) (time.Duration, error) {
	text := query.Get("for")
	if text == "" {
		return otherwise, nil
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < time.Second || d > maxManualBanDuration {
		return 0, badRequest("for=%.60q is not a duration from 1s to %v", text, maxManualBanDuration)
	}
	return d, nil
}

func badRequest(format string, args ...any) error {
	return problem.New(http.StatusBadRequest, format, args...)
}
