package web

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"

	"weir/proxy"
	"weir/splitter/page"
)

// A FolderLister lists local VOD folders. vod.Library implements it, and documents the methods.
type FolderLister interface {
	Folders() []string
	IsFolder(path string) bool
	List(ctx context.Context, path string, page int, may func(path string) bool) *page.Folder
}

func acceptsJSON(r *http.Request) bool {
	return strings.Contains(r.Header.Get("Accept"), "application/json") || r.URL.Query().Get("format") == "json"
}

// isTopFolder reports whether a local folder is mounted at path, and has a listing there. It does no I/O.
func (s *Router) isTopFolder(path string) bool {
	return s.cfg.Index && s.cfg.Folders != nil && slices.Contains(s.cfg.Folders.Folders(), path) &&
		!s.cfg.Feeds.IsSource(path)
}

// serveFolder serves the listing of a local folder, or adds its trailing slash. It reports whether r was for one.
func (s *Router) serveFolder(w http.ResponseWriter, r *http.Request) bool {
	v, at := proxy.ViewerFrom(r.Context()), r.URL.Path
	switch {
	case !s.cfg.Index || s.cfg.Folders == nil || v.Peer || r.Method != http.MethodGet && r.Method != http.MethodHead:
		return false
	case at == "/" && !acceptsJSON(r): // serveIndex includes a folder at the root
		return false
	case !strings.HasSuffix(at, "/"):
		return (path.Ext(at) == "" || strings.Contains(r.Header.Get("Accept"), "text/html")) &&
			!s.cfg.Feeds.IsSource(at) && s.cfg.Folders.IsFolder(at+"/") && redirectToPlayer(w, r)
	case v.Route.Kind != proxy.RouteVOD && s.cfg.Feeds.IsSource(v.Path):
		return false
	}
	query := r.URL.Query()
	number, _ := strconv.Atoi(query.Get("page"))
	number = max(number, 1)
	list := s.listFolder(r, at, number)
	if list == nil {
		return false
	}
	// The links of a page are relative, so that they also work behind a proxy that does not report its prefix.
	isJSON, token := acceptsJSON(r), v.CredentialQuery()
	urlOf := func(path string) *url.URL {
		u := &url.URL{Path: "./" + strings.TrimPrefix(path, at)}
		if isJSON {
			u = proxy.PublicURL(r, path)
		}
		u.RawQuery = token
		return u
	}
	if list.SetURLs(urlOf); list.HasNextPage {
		next := urlOf(at)
		query.Set("page", strconv.Itoa(number+1))
		next.RawQuery = strings.TrimSuffix(query.Encode()+"&"+token, "&")
		list.Next = next.String()
	}
	if !isJSON {
		page.FolderList(w, r, list)
		return true
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	json.NewEncoder(w).Encode(list) //nolint:errcheck // the client has left
	return true
}

func (s *Router) listFolder(r *http.Request, at string, number int) *page.Folder {
	v := proxy.ViewerFrom(r.Context())
	return s.cfg.Folders.List(r.Context(), at, number, func(path string) bool { return s.MayList(v, path) })
}

// folderLinks returns the entries of the index page for the local folders that the viewer may open.
func (s *Router) folderLinks(r *http.Request) (links []page.StreamListEntry) {
	if s.cfg.Folders == nil {
		return nil
	}
	for _, path := range s.cfg.Folders.Folders() {
		if path != "" && s.MayList(proxy.ViewerFrom(r.Context()), path) {
			links = append(links, page.StreamListEntry{Path: path})
		}
	}
	if root := s.listFolder(r, "/", 1); root != nil {
		for _, e := range root.Entries {
			links = append(links, page.StreamListEntry{Path: e.Path})
		}
	}
	return links
}
