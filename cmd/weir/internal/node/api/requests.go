package api

import (
	"context"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"weir/admission/addresses"
	"weir/proxy"
	"weir/proxy/format/problem"
	"weir/proxy/monitor/outcome"
)

// requestBatchInterval spares a busy edge a write for each record.
const requestBatchInterval = 20 * time.Millisecond

// serveRequests sends the latest errors, and then the record of each request that ends, as lines of JSON. An empty line
// is a heartbeat.
func (s *Server) serveRequests(w http.ResponseWriter, r *http.Request) error {
	query := r.URL.Query()
	filter, err := parseRequestFilter(query)
	if err != nil {
		return err
	}
	lines, follower, err := s.cfg.Outcomes.Follow(filter)
	if err != nil {
		return problem.New(http.StatusTooManyRequests, "%v", err)
	}
	defer follower.Close()
	if query.Get("latest") == "false" {
		lines = nil
	}
	w.Header().Set("Content-Type", "application/jsonl")
	w.Header().Set("X-Accel-Buffering", "no") // for nginx
	follows := query.Get("follow") != "false" && r.Method != http.MethodHead
	for send(w, lines) && follows && proxy.Sleep(r.Context(), requestBatchInterval) {
		lines = nextLines(r.Context(), follower)
	}
	return nil
}

func nextLines(ctx context.Context, f *outcome.Follower) []byte {
	ctx, cancel := context.WithTimeout(ctx, heartbeatInterval)
	defer cancel()
	for ctx.Err() == nil {
		if lines := f.Next(ctx); len(lines) > 0 {
			return lines
		}
	}
	return []byte("\n")
}

func parseRequestFilter(query url.Values) (outcome.Filter, error) {
	f := outcome.Filter{Path: "/" + strings.TrimPrefix(query.Get("path"), "/"), Origin: query.Get("origin")}
	if f.Path == "/" { // a refused connection has no path
		f.Path = ""
	}
	if u, err := url.Parse(f.Origin); err == nil && u.Host != "" {
		f.Origin = u.Host
	}
	if client := query.Get("client"); client != "" {
		prefix, err := netip.ParsePrefix(client)
		if a, errAddr := netip.ParseAddr(client); errAddr == nil {
			prefix, err = a.Prefix(a.BitLen())
		}
		if err != nil {
			return f, badRequest("client %.60q is not an IP address or prefix", client)
		}
		f.Client = addresses.Unmapped(prefix)
	}
	for _, name := range query["result"] {
		switch result := outcome.Result(name); result {
		case outcome.Served, outcome.Canceled, outcome.Rejected, outcome.Limited, outcome.Failed:
			f.Results = append(f.Results, result)
		default:
			return f, badRequest("result must be served, canceled, rejected, limited or failed")
		}
	}
	return f, nil
}
