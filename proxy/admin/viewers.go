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
type act struct {
	Label, Method string
	Path          string // below the door
	Sure          string // what the operator is asked first; "" for what is easily undone
}

// below returns the path of a thing whose name may have any character in it.
func below(folder, name string) string {
	return folder + "/" + strings.ReplaceAll(url.PathEscape(name), "%2F", "/")
}

// Bounds of what the page lists of the gate.
const (
	fewViewers  = 50     // the newest
	manyViewers = 10_000 // among which a search looks
	fewBans     = 50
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
	limit := fewViewers
	if search != "" {
		limit = manyViewers
	}
	a.ask("admission", fmt.Sprint("/viewers?limit=", limit), &l)
	a.ask("admission", fmt.Sprint("/bans?limit=", fewBans), &l)
	var in, out []row
	for _, v := range l.Viewers {
		who := v.Address
		if v.User != "" {
			who += ", " + v.User
		}
		r := newRow(v.Path, fmt.Sprintf("%s over %s%s", who, v.Protocol, since(v.Since)), false, 0, "")
		r.Acts = []act{
			{"throw out", http.MethodDelete, below("admission/viewers", v.ID), "Throw out " + who + "?"},
			{"ban", http.MethodPut, below("admission/bans", v.Address), "Ban " + v.Address + " for a day?"},
		}
		in = append(in, r)
	}
	for _, b := range l.Bans {
		note := "by the gate"
		if b.By != "" {
			note = "by an " + b.By
		}
		r := newRow(b.Address, fmt.Sprintf("%s, for another %s", note, span(b.Left)), false, 0, "")
		r.Acts = []act{{"let in", http.MethodDelete, below("admission/bans", b.Address), ""}}
		out = append(out, r)
	}
	viewers = newTable(in, search, "viewer", "", "")
	if search == "" {
		viewers.Found, viewers.More = l.Total, l.Total-len(viewers.Rows)
	}
	return viewers, newTable(out, search, "banned", "", "")
}

// drains reports whether an operator has this node drain.
func (a *Admin) drains() bool {
	var d struct {
		Draining bool `json:"draining"`
	}
	a.ask("admission", "/drain", &d)
	return d.Draining
}

// ask has a part's own pages answer, as they do for the command line.
func (a *Admin) ask(part, page string, into any) {
	for _, p := range a.conf.Parts {
		own, ok := p.Part.(proxy.AdminProvider)
		if p.Name != part || !ok {
			continue
		}
		r, err := http.NewRequest(http.MethodGet, page, nil)
		if err != nil {
			panic("BUG: " + err.Error())
		}
		answer := memo{header: http.Header{}}
		own.Admin().ServeHTTP(&answer, r)
		json.Unmarshal(answer.body, into) //nolint:errcheck // what could be read is shown
	}
}

// A memo is a response that stays here.
type memo struct {
	header http.Header
	body   []byte
}

func (m *memo) Header() http.Header { return m.header }
func (m *memo) WriteHeader(int)     {}
func (m *memo) Write(b []byte) (int, error) {
	m.body = append(m.body, b...)
	return len(b), nil
}
