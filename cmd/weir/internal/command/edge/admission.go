package edge

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"weir/admission"
	"weir/cmd/weir/internal/node/api"
)

// An admissionPart is admission control whose admin routes cover the older processes too, and store the bans. Version 1
// of the API and the requests of other edges also end at these routes.
type admissionPart struct {
	*admission.Gate
	onBan   func() error // called after each change of the bans
	older   olderProcesses
	changes *changeGate
}

// Admin implements proxy.AdminProvider.
func (a admissionPart) Admin() http.Handler {
	own := a.Gate.Admin()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := own
		switch route := r.Method + " " + r.URL.Path; {
		case route == "GET /viewers":
			h = a.serve(own, a.listViewers)
		case route == "PUT /blocks":
			// Another edge sends this once, so it passes a frozen gate. The new process copies the blocks again.
			a.serve(own, a.block).ServeHTTP(w, r)
			return
		case strings.HasPrefix(route, "DELETE /viewers/"):
			h = a.serve(own, a.kick)
		case strings.HasPrefix(r.URL.Path, "/bans/") && isChange(r):
			h = a.serve(own, a.syncBans)
		}
		a.changes.wrap(h).ServeHTTP(w, r)
	})
}

// serve returns a handler that calls own, and lets finish change the response.
func (a admissionPart) serve(own http.Handler, finish func(*http.Request, *api.Response)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		res := api.Record(own, r)
		finish(r, res)
		maps.Copy(w.Header(), res.Headers)
		w.WriteHeader(res.Code)
		w.Write(res.Body) //nolint:errcheck // the client has disconnected
	})
}

// A viewerList is the response of GET /viewers.
type viewerList struct {
	Viewers []json.RawMessage `json:"viewers"`
	Total   int               `json:"total"`
	More    bool              `json:"more"`
}

// defaultViewerLimit is the length of a viewerList without ?limit.
const defaultViewerLimit = "100"

// listViewers appends the viewers of the older processes, whose IDs are lower. An HTTP viewer between two requests is
// left out, because it makes the next one here.
func (a admissionPart) listViewers(r *http.Request, res *api.Response) {
	var all viewerList
	if len(a.older.running()) == 0 || json.Unmarshal(res.Body, &all) != nil {
		return
	}
	query := r.URL.Query()
	query.Set("connected", "true")
	for _, p := range slices.Backward(a.older) {
		var list viewerList
		req := adminRequest{r.Method, r.URL.Path, query.Encode()}
		old, ok := callProcess[api.Response](r.Context(), p, admissionRequest, req)
		if ok && json.Unmarshal(old.Body, &list) == nil {
			all = viewerList{append(all.Viewers, list.Viewers...), all.Total + list.Total, all.More || list.More}
		}
	}
	limit, _ := strconv.Atoi(cmp.Or(query.Get("limit"), defaultViewerLimit)) // admission control has validated it
	if len(all.Viewers) > limit {
		all.Viewers, all.More = all.Viewers[:limit], true
	}
	res.Body, _ = json.Marshal(all) // has no value that can fail
}

// kick looks for an unknown viewer in the older processes, and blocks it here, where it would reconnect.
func (a admissionPart) kick(r *http.Request, res *api.Response) {
	for _, p := range a.older {
		if res.Code != http.StatusNotFound {
			return
		}
		old, _ := callProcess[api.Response](r.Context(), p, admissionRequest, requestOf(r))
		if old.Code == http.StatusOK {
			*res = old
			p.copyBlocks(a.Gate)
		}
	}
}

func (a admissionPart) block(r *http.Request, _ *api.Response) {
	for _, p := range a.older {
		callProcess[api.Response](r.Context(), p, admissionRequest, requestOf(r))
	}
}

func (a admissionPart) syncBans(_ *http.Request, res *api.Response) {
	if res.Code != http.StatusOK {
		return
	}
	if err := a.onBan(); err != nil {
		res.Body = nil
		http.Error(res, err.Error(), http.StatusInternalServerError)
	}
}

// An adminRequest is a request to the admin routes of admission control in an older process.
type adminRequest struct{ Method, Path, Query string }

func requestOf(r *http.Request) adminRequest {
	return adminRequest{r.Method, r.URL.Path, r.URL.RawQuery}
}
