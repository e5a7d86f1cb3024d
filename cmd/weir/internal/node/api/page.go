package api

import (
	"encoding/base64"
	"net/http"
	"slices"
	"sort"
	"strconv"
	"strings"
)

// The default and the highest number of items on a page.
const defaultLimit, maxLimit = 100, 10_000

// A ListPage is one part of a list.
type ListPage[T any] struct {
	Items      []T    `json:"items"`
	Total      int    `json:"total"`                 // of all pages
	NextCursor string `json:"next_cursor,omitempty"` // absent on the last page
	Truncated  bool   `json:"truncated,omitempty"`   // the pages do not cover all that exists
	// Unreachable lists the edges of the cluster whose items are missing.
	Unreachable []string `json:"unreachable,omitempty"`
}

// A pageRequest selects the items that follow a key. Unlike an offset, a key keeps its place while the list changes.
type pageRequest struct {
	after string
	limit int
}

var errBadCursor = badRequest("cursor must be the next_cursor of a previous page")

func parsePageRequest(r *http.Request) (p pageRequest, err error) {
	q := r.URL.Query()
	if p.limit = defaultLimit; q.Has("limit") {
		if p.limit, err = strconv.Atoi(q.Get("limit")); err != nil || p.limit < 1 || p.limit > maxLimit {
			return p, badRequest("limit must be a number from 1 to %d", maxLimit)
		}
	}
	after, err := base64.RawURLEncoding.DecodeString(q.Get("cursor"))
	if p.after = string(after); err != nil {
		return p, errBadCursor
	}
	return p, nil
}

func cursorAfter(key string) string { return base64.RawURLEncoding.EncodeToString([]byte(key)) }

// pageOfKeys returns the requested page of a list with the given sorted keys. It describes only the items on the page.
func pageOfKeys[T any](r *http.Request, keys []string, describe func(i int) T) (ListPage[T], error) {
	want, err := parsePageRequest(r)
	if err != nil {
		return ListPage[T]{}, err
	}
	page := ListPage[T]{Items: []T{}, Total: len(keys)}
	first := sort.Search(len(keys), func(i int) bool { return keys[i] > want.after })
	end := min(first+want.limit, len(keys))
	for i := first; i < end; i++ {
		page.Items = append(page.Items, describe(i))
	}
	if end < len(keys) {
		page.NextCursor = cursorAfter(keys[end-1])
	}
	return page, nil
}

// pageOf sorts items by a unique key, and returns the requested page.
func pageOf[T any](r *http.Request, items []T, key func(T) string) (ListPage[T], error) {
	slices.SortFunc(items, func(a, b T) int { return strings.Compare(key(a), key(b)) })
	keys := make([]string, len(items))
	for i, item := range items {
		keys[i] = key(item)
	}
	return pageOfKeys(r, keys, func(i int) T { return items[i] })
}
