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

// An act is a button of the page. It asks this door what the command line asks.
type action struct {
	Label, Method string
	Path          string // below the door
	Confirm       string // what the operator is asked first; "" for what is easily undone
}

// below returns the path of a thing whose name may have any character in it.
func escapedPath(folder, name string) string {
	return folder + "/" + strings.ReplaceAll(url.PathEscape(name), "%2F", "/")
}

// Bounds of what the page lists of the gate.
const (
	maxListedViewers   = 50     // the newest
	maxSearchedViewers = 10_000 // among which a search looks
	maxListedBans      = 50
)

// A viewerList is what the gate tells of its viewers and bans.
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

// viewersAndBans asks the gate, if there is one.
func (a *Admin) viewersAndBans(search string) (viewers, bans table) {
	var l viewerList
	limit := maxListedViewers
	if search != "" {
		limit = maxSearchedViewers
	}
	a.queryPart("admission", fmt.Sprint("/viewers?limit=", limit), &l)
	a.queryPart("admission", fmt.Sprint("/bans?limit=", maxListedBans), &l)
	var in, out []row
	for _, v := range l.Viewers {
		client := v.Address
		if v.User != "" {
			client += ", " + v.User
		}
		r := newRow(v.Path, fmt.Sprintf("%s over %s%s", client, v.Protocol, sinceSuffix(v.Since)), false, 0, "")
		r.Actions = []action{
			{"throw out", http.MethodDelete, escapedPath("admission/viewers", v.ID), "Throw out " + client + "?"},
			{"ban", http.MethodPut, escapedPath("admission/bans", v.Address), "Ban " + v.Address + " for a day?"},
		}
		in = append(in, r)
	}
	for _, b := range l.Bans {
		note := "by the gate"
		if b.By != "" {
			note = "by an " + b.By
		}
		r := newRow(b.Address, fmt.Sprintf("%s, for another %s", note, formatDuration(b.Left)), false, 0, "")
		r.Actions = []action{{"let in", http.MethodDelete, escapedPath("admission/bans", b.Address), ""}}
		out = append(out, r)
	}
	viewers = newTable(in, search, "viewer", "", "")
	if search == "" {
		viewers.Found, viewers.More = l.Total, l.Total-len(viewers.Rows)
	}
	return viewers, newTable(out, search, "banned", "", "")
}

// drains reports whether an operator has this node drain.
func (a *Admin) isDrainRequested() bool {
	var d struct {
		Draining bool `json:"draining"`
	}
	a.queryPart("admission", "/drain", &d)
	return d.Draining
}

// ask has a part's own pages answer, as they do for the command line.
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
		json.Unmarshal(response.body, into) //nolint:errcheck // what could be read is shown
	}
}

// A memo is a response that stays here.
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
