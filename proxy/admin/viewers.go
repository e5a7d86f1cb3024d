package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"weir/proxy"
)

// A pageButton is a button on the status page. It sends the same admin API request as the weir command for that action.
type pageButton struct {
	Label, Method string
	Path          string // relative to the admin API's root
	Confirm       string // confirmation prompt; "" if the action is easily undone
}

// escapedPath appends name to a path, escaping everything but slashes.
func escapedPath(prefix, name string) string {
	return prefix + "/" + strings.ReplaceAll(url.PathEscape(name), "%2F", "/")
}

// Limits of the viewer and ban lists on the status page.
const (
	maxListedViewers   = 50 // the newest ones
	maxSearchedViewers = 10_000
	maxListedBans      = 50
)

// A viewerList is the response of admission control's /viewers and /bans routes.
type viewerList struct {
	Viewers []struct {
		ID       string    `json:"id"`
		Address  string    `json:"address"`
		User     string    `json:"user"`
		Path     string    `json:"path"`
		Protocol string    `json:"protocol"`
		Since    time.Time `json:"since"`
	} `json:"viewers"`
	Total int `json:"total"`
	Bans  []struct {
		Address string  `json:"address"`
		Left    float64 `json:"left_s"`
		By      string  `json:"by"`
	} `json:"bans"`
}

// viewersAndBans returns the tables of viewers and bans. They are empty without admission control.
func (a *Admin) viewersAndBans(search string) (viewers, bans statusTable) {
	var l viewerList
	limit := maxListedViewers
	if search != "" {
		limit = maxSearchedViewers
	}
	a.queryPart("admission", fmt.Sprint("/viewers?limit=", limit), &l)
	a.queryPart("admission", fmt.Sprint("/bans?limit=", maxListedBans), &l)
	var in, out []statusTableRow
	for _, v := range l.Viewers {
		client := v.Address
		if v.User != "" {
			client += ", " + v.User
		}
		r := newRow(v.Path, fmt.Sprintf("%s over %s%s", client, v.Protocol, sinceSuffix(v.Since)), false, 0, "")
		r.Actions = []pageButton{
			{"disconnect", http.MethodDelete, escapedPath("admission/viewers", v.ID), "Disconnect " + client + "?"},
			{"ban", http.MethodPut, escapedPath("admission/bans", v.Address), "Ban " + v.Address + " for a day?"},
		}
		in = append(in, r)
	}
	for _, b := range l.Bans {
		note := "automatic"
		if b.By != "" {
			note = "by an " + b.By
		}
		r := newRow(b.Address, fmt.Sprintf("%s, for another %s", note, formatDuration(b.Left)), false, 0, "")
		r.Actions = []pageButton{{"unban", http.MethodDelete, escapedPath("admission/bans", b.Address), ""}}
		out = append(out, r)
	}
	viewers = newTable(in, search, "viewer", "", "")
	if search == "" {
		viewers.Found, viewers.More = l.Total, l.Total-len(viewers.Rows)
	}
	return viewers, newTable(out, search, "banned", "", "")
}

// isDrainRequested reports whether an operator has drained the node through the admin API.
func (a *Admin) isDrainRequested() bool {
	var d struct {
		Draining bool `json:"draining"`
	}
	a.queryPart("admission", "/drain", &d)
	return d.Draining
}

// queryPart sends an in-process GET to a part's own routes, and decodes the JSON response.
func (a *Admin) queryPart(part, page string, into any) {
	for _, p := range a.conf.Parts {
		adminer, ok := p.Part.(proxy.AdminProvider)
		if p.Name != part || !ok {
			continue
		}
		r, err := http.NewRequest(http.MethodGet, page, nil)
		if err != nil {
			panic("BUG: " + err.Error())
		}
		response := responseRecorder{header: http.Header{}}
		adminer.Admin().ServeHTTP(&response, r)
		json.Unmarshal(response.body, into) //nolint:errcheck // show what could be decoded
	}
}

// A responseRecorder is an in-memory [http.ResponseWriter].
type responseRecorder struct {
	header http.Header
	body   []byte
}

func (m *responseRecorder) Header() http.Header { return m.header }
func (m *responseRecorder) WriteHeader(int)     {}
func (m *responseRecorder) Write(b []byte) (int, error) {
	m.body = append(m.body, b...)
	return len(b), nil
}
