package api

import (
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// A Viewer is a client that holds a viewer slot.
type Viewer struct {
	ID        string    `json:"id"`
	Address   string    `json:"address"`
	User      string    `json:"user,omitempty"`
	Path      string    `json:"path"`
	Protocol  string    `json:"protocol"`
	UserAgent string    `json:"user_agent,omitempty"`
	Since     time.Time `json:"since"`
	SentBytes int64     `json:"sent_bytes"`
}

func (s *Server) listViewers(r *http.Request) (ListPage[Viewer], error) {
	want, err := parsePageRequest(r)
	if err != nil {
		return ListPage[Viewer]{}, err
	}
	query := r.URL.Query()
	query.Set("limit", strconv.Itoa(want.limit))
	query.Set("before", want.after)
	var list struct {
		Viewers []Viewer
		Total   int
		More    bool
	}
	err = s.call(r, legacyRouteRequest{method: http.MethodGet, path: "/admission/viewers", query: query}, &list)
	page := ListPage[Viewer]{Items: list.Viewers, Total: list.Total}
	if list.More {
		page.NextCursor = cursorAfter(list.Viewers[len(list.Viewers)-1].ID)
	}
	return page, err
}

func (s *Server) disconnectViewer(r *http.Request) error {
	return s.call(r, legacyRouteRequest{method: r.Method, path: "/admission/viewers/" + r.PathValue("id"), query: r.URL.Query()}, nil)
}

// A Ban is an address or prefix that may not connect.
type Ban struct {
	Address  string    `json:"address"`
	Until    time.Time `json:"until"`
	IsManual bool      `json:"manual"`
}

func (s *Server) listBans(r *http.Request) (ListPage[Ban], error) {
	var list struct {
		Bans []struct {
			Address, By string
			Left        float64 `json:"left_s"`
		}
		More bool
	}
	query := url.Values{"limit": {strconv.Itoa(maxLimit)}}
	if err := s.call(r, legacyRouteRequest{method: http.MethodGet, path: "/admission/bans", query: query}, &list); err != nil {
		return ListPage[Ban]{}, err
	}
	var bans []Ban
	for _, b := range list.Bans {
		until := time.Now().Add(time.Duration(b.Left * float64(time.Second))).Round(time.Second)
		bans = append(bans, Ban{b.Address, until, b.By != ""})
	}
	page, err := pageOf(r, bans, func(b Ban) string { return b.Address + " " + strconv.FormatBool(b.IsManual) })
	page.Truncated = list.More
	return page, err
}

// changeBan serves PUT and DELETE.
func (s *Server) changeBan(r *http.Request) error {
	path := "/admission/bans/" + r.PathValue("address")
	return s.call(r, legacyRouteRequest{method: r.Method, path: path, query: r.URL.Query()}, nil)
}
