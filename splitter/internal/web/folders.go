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
	"weir/splitter/internal/page"
)

// A FolderLister lists local VOD folders. vod.Library implements it, and documents the methods.
type FolderLister interface {
	Folders() []string
	IsFolder(path string) bool
	List(ctx context.Context, path string, page int, may func(path string) bool) *page.FolderListing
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
	if !acceptsJSON(r) {
		page.Serve(w, r, s.folderPage(list, query.Get("q"), number))
		return true
	}
	token, pathToken := v.CredentialQuery(), linkToken(v)
	if pathToken != "" {
		token = ""
	}
	urlOf := func(path string) *url.URL {
		u := proxy.SignedURL(r, path, pathToken)
		u.RawQuery = token
		return u
	}
	if list.SetURLs(urlOf); list.HasNextPage {
		next := urlOf(at)
		query.Set("page", strconv.Itoa(number+1))
		next.RawQuery = strings.TrimSuffix(query.Encode()+"&"+token, "&")
		list.Next = next.String()
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	json.NewEncoder(w).Encode(list) //nolint:errcheck // the client has left
	return true
}

// listFolder lists the entries that the viewer may open, and that match the request's search.
func (s *Router) listFolder(r *http.Request, at string, number int) *page.FolderListing {
	v, matches := proxy.ViewerFrom(r.Context()), page.Matcher(r.URL.Query().Get("q"))
	list := s.cfg.Folders.List(r.Context(), at, number, func(path string) bool {
		return matches(strings.TrimPrefix(path, at)) && s.MayList(v, path)
	})
	if list == nil && r.Context().Err() != nil {
		panic(http.ErrAbortHandler) // the folder may exist
	}
	return list
}

// folderPage returns one page, counted from 1, of a folder's listing for browsers.
func (s *Router) folderPage(f *page.FolderListing, search string, number int) page.CardList {
	at := strings.TrimSuffix(f.Path, "/")
	l := page.CardList{Title: at[1:], Back: page.RootOf(at), Search: search, Cards: f.Cards(), Previous: number - 1}
	l.Warning = f.Warning
	if parent, _ := path.Split(at); s.cfg.Folders.IsFolder(parent) {
		l.Back = "../"
	}
	if f.HasNextPage {
		l.Next = number + 1
	}
	if f.IsTruncated {
		l.Note = "This folder has too many files to list them all."
	}
	return l
}

// vodCards returns the index page's cards for the local folders, and for the assets that are configured one by one.
// warning is that of a folder at the root.
func (s *Router) vodCards(r *http.Request) (cards []page.Card, warning string) {
	for _, at := range s.cfg.Assets {
		cards = append(cards, page.Card{Kind: page.AssetCard, Path: at, Name: at, Thumbnail: page.AssetThumbnail})
	}
	if s.cfg.Folders != nil {
		for _, at := range s.cfg.Folders.Folders() {
			if at != "" {
				cards = append(cards, page.Card{Kind: page.FolderCard, Path: at, Name: at, Detail: "Library"})
			} else if root := s.listFolder(r, "/", 1); root != nil {
				cards, warning = append(cards, root.Cards()...), root.Warning
			}
		}
	}
	for i := range cards {
		cards[i].Group = "Video on demand"
	}
	return cards, warning
}
