package edge

import (
	"context"
	"encoding/json"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"time"

	"weir/admission"
	"weir/admission/addresses"
	"weir/proxy/server/cluster"
)

// A nodeOperator is an api.Operator: its orders cover the older processes too, and it stores the bans.
type nodeOperator struct {
	gate  *admission.Gate
	onBan func(netip.Prefix) error // called after each change of a ban
	older olderProcesses
}

// ListViewers appends the viewers of the older processes, whose IDs are lower. An HTTP viewer between two requests is
// left out, because it makes the next one here.
func (o nodeOperator) ListViewers(ctx context.Context, query url.Values) (admission.ViewerList, error) {
	all, err := o.gate.ListViewers(ctx, query)
	if err != nil || len(o.older.running()) == 0 {
		return all, err
	}
	req := adminRequest{http.MethodGet, "/viewers", "connected=true&" + query.Encode()} // the first value counts
	for _, p := range slices.Backward(o.older) {
		if list, ok := askOlderGate[admission.ViewerList](ctx, p, req); ok {
			all.Viewers = append(all.Viewers, list.Viewers...)
			all.Total += list.Total
			all.More = all.More || list.More
		}
	}
	limit, _ := admission.ParseLimit(query) // the gate has validated it
	if len(all.Viewers) > limit {
		all.Viewers, all.More = all.Viewers[:limit], true
	}
	return all, nil
}

// Kick looks for an unknown viewer in the older processes, and blocks it here, where it would reconnect.
func (o nodeOperator) Kick(ctx context.Context, id string, d time.Duration) (admission.ViewerStatus, error) {
	viewer, err := o.gate.Kick(ctx, id, d)
	if err == nil {
		return viewer, nil
	}
	req := adminRequest{http.MethodDelete, "/viewers/" + id, url.Values{"for": {d.String()}}.Encode()}
	for _, p := range o.older {
		if result, ok := askOlderGate[admission.KickResult](ctx, p, req); ok {
			p.copyBlocks(o.gate)
			return result.Expelled, nil
		}
	}
	return viewer, err
}

func (o nodeOperator) Block(ctx context.Context, v admission.ViewerStatus, d time.Duration) error {
	err := o.gate.Block(ctx, v, d)
	req := adminRequest{http.MethodPut, "/blocks", admission.BlockQuery(v, d).Encode()}
	for _, p := range o.older {
		callProcess[adminResponse](ctx, p, admissionRequest, req)
	}
	return err
}

func (o nodeOperator) Ban(p netip.Prefix, d time.Duration) (until time.Time, err error) {
	until, err = o.gate.Ban(p, d)
	if err != nil {
		return until, err
	}
	return until, o.onBan(p)
}

func (o nodeOperator) LiftBan(address string) (lifted string, err error) {
	lifted, err = o.gate.LiftBan(address)
	if err != nil {
		return "", err
	}
	p, _ := addresses.ParseBan(address) // the gate has validated it
	return lifted, o.onBan(p)
}

// routeAdmissionControl opens to other edges those routes of admission control that they need to cover the cluster.
func routeAdmissionControl(peers *cluster.Cluster, routes http.Handler, changes *changeGate) {
	for _, pattern := range []string{
		"GET /admission/viewers", "DELETE /admission/viewers/{id}",
		"GET /admission/bans", "DELETE /admission/bans/{address...}",
		"GET /admission/blocks", "DELETE /admission/blocks/{address...}",
	} {
		peers.HandleControl(pattern, changes.wrap(routes))
	}
	// Another edge sends this once, so it passes a frozen gate. The new process copies the blocks again.
	peers.HandleControl("PUT /admission/blocks", routes)
}

// An adminRequest is a request to the routes of admission control in an older process.
type adminRequest struct{ Method, Path, Query string }

// askOlderGate sends req to an older process, and decodes the response if that is a success.
func askOlderGate[R any](ctx context.Context, p *olderProcess, req adminRequest) (result R, ok bool) {
	res, _ := callProcess[adminResponse](ctx, p, admissionRequest, req)
	ok = res.Code == http.StatusOK && json.Unmarshal(res.Body, &result) == nil
	return result, ok
}

// serveNewerGate serves admissionRequest.
func (n *Node) serveNewerGate(r adminRequest) *adminResponse {
	res := &adminResponse{Code: http.StatusOK, Headers: http.Header{}}
	req := &http.Request{Method: r.Method, URL: &url.URL{Path: r.Path, RawQuery: r.Query}}
	n.admission.Routes(n.admission).ServeHTTP(res, req)
	return res
}

// An adminResponse is an in-memory [http.ResponseWriter]. Its JSON form is shared with other releases.
type adminResponse struct {
	Code    int
	Headers http.Header
	Body    []byte
}

func (r *adminResponse) Header() http.Header  { return r.Headers }
func (r *adminResponse) WriteHeader(code int) { r.Code = code }

func (r *adminResponse) Write(b []byte) (int, error) {
	r.Body = append(r.Body, b...)
	return len(b), nil
}
