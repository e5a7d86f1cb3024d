//go:build e2e && linux

package cache

import (
	"flag"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
)

var guardSeeds = flag.Int("guard-seeds", 150, "number of seeds in TestViewersGetWhatTheOriginGivesThem")

// A guard returns the edition of a title that the origin has for a request, or "" to refuse it.
type guard func(r *http.Request) (edition string)

func admit(isAdmitted bool) string { return map[bool]string{true: "full"}[isAdmitted] }

func fullIf(isFull bool) string { return map[bool]string{true: "full", false: "trailer"}[isFull] }

// addressOf returns the last byte of a viewer's address, or "" for the edge's own request.
func addressOf(r *http.Request) string {
	n, _ := strings.CutPrefix(r.Header.Get("X-Forwarded-For"), "198.51.100.")
	return n
}

func isMember(r *http.Request) bool { return strings.Contains(r.Header.Get("Cookie"), "id=member") }

var guards = map[string]guard{
	"none":            func(*http.Request) string { return "full" },
	"denied address":  func(r *http.Request) string { return admit(addressOf(r) != "2") },
	"allowed address": func(r *http.Request) string { return admit(addressOf(r) == "1") },
	"edge's network":  func(r *http.Request) string { return admit(addressOf(r) == "1" || addressOf(r) == "") },
	"only the edge":   func(r *http.Request) string { return admit(addressOf(r) == "") },
	"denied site":     func(r *http.Request) string { return admit(!strings.Contains(r.Referer(), "other")) },
	"required site":   func(r *http.Request) string { return admit(strings.Contains(r.Referer(), "own")) },
	"denied player":   func(r *http.Request) string { return admit(r.UserAgent() != "Ripper") },
	"cookie":          func(r *http.Request) string { return admit(isMember(r)) },
	"header":          func(r *http.Request) string { return admit(r.Header.Get("X-Plan") == "paid") },
	"token":           func(r *http.Request) string { return admit(r.FormValue("token") == "good") },
	"expired token":   func(r *http.Request) string { return admit(r.FormValue("token") != "expired") },
	"bound token": func(r *http.Request) string {
		return admit(r.FormValue("token") == "good" && addressOf(r) == "1")
	},
	"guests' trailer":  func(r *http.Request) string { return fullIf(isMember(r)) },
	"regional trailer": func(r *http.Request) string { return fullIf(addressOf(r) != "3") },
	"channel by query": func(r *http.Request) string { return "channel" + strings.Repeat("+", len(r.FormValue("sid"))) },
}

// A guardedTitle is a folder at the origin.
type guardedTitle struct {
	Guard, CacheControl string
	HasValidators       bool
	IsPublic            bool // a rule has that option
}

var titleFiles = []string{"index.m3u8", "0.ts", "1.ts", "unlisted.ts", "clip.mp4"}

func (g guardedTitle) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	edition := guards[g.Guard](r)
	if edition == "" {
		http.Error(w, "refused", http.StatusForbidden)
		return
	}
	body := edition + " of " + r.URL.Path
	if path.Ext(r.URL.Path) == ".m3u8" {
		body = "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-PLAYLIST-TYPE:VOD\n#EXTINF:2," + edition +
			"\n0.ts\n#EXTINF:2,\n1.ts\n#EXT-X-ENDLIST\n"
	}
	if g.CacheControl != "" {
		w.Header().Set("Cache-Control", g.CacheControl)
	}
	var modified time.Time
	if g.HasValidators {
		modified = time.Unix(1e9, 0)
		w.Header().Set("Etag", fmt.Sprintf(`"%x"`, crc32.ChecksumIEEE([]byte(body))))
	}
	http.ServeContent(w, r, r.URL.Path, modified, strings.NewReader(body))
}

// A guardViewer is what a client sends with each request.
type guardViewer struct {
	Query   string
	Headers []string
}

func oneOf[T any](r *rand.Rand, all ...T) T { return all[r.IntN(len(all))] }

func drawGuardViewer(r *rand.Rand) guardViewer {
	v := guardViewer{Query: oneOf(r, "", "", "?token=good", "?token=good", "?token=expired", "?sid=1", "?sid=22")}
	v.Headers = []string{
		"X-Forwarded-For", fmt.Sprint("198.51.100.", 1+r.IntN(3)), "User-Agent", oneOf(r, "Player", "Player", "Ripper"),
	}
	v.Headers = append(v.Headers, oneOf(r, nil, []string{"Referer", "https://own.example/"},
		[]string{"Referer", "https://other.example/"})...)
	v.Headers = append(v.Headers, oneOf(r, nil, []string{"Cookie", "id=member"}, []string{"Cookie", "id=guest"})...)
	v.Headers = append(v.Headers, oneOf(r, nil, nil, []string{"X-Plan", "paid"}, []string{"X-Plan", "free"})...)
	return v
}

// answer returns what a viewer gets without an edge.
func (g guardedTitle) answer(name string, v guardViewer) response {
	req, w := httptest.NewRequest(http.MethodGet, name+v.Query, nil), httptest.NewRecorder()
	for pair := range slices.Chunk(v.Headers, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	g.ServeHTTP(w, req)
	return response{status: w.Code, body: w.Body.Bytes()}
}

// permits reports whether v may have the response got, because the origin gives that to the edge's anonymous request
// and sharing is permitted. The origin's permission does not extend to parameters that it has not seen.
func (g guardedTitle) permits(name string, got response, v guardViewer, audience []guardViewer) bool {
	isEdges := func(query string) bool { return got.hasContentOf(g.answer(name, guardViewer{Query: query})) }
	isServed := func(v guardViewer) bool { return g.answer(name, v).status == http.StatusOK }
	switch {
	case got.status != http.StatusOK:
		return false
	case g.IsPublic:
		return isEdges("") || isEdges(v.Query)
	}
	return strings.HasSuffix(g.CacheControl, "max-age=600") && isEdges(v.Query) && slices.ContainsFunc(audience, isServed)
}

// isCoveredByVerdict reports whether v may get the edge's copy of a listed segment that the origin serves it in another
// edition. That takes the first viewer of a rendition, which only its address tells from the edge.
func (g guardedTitle) isCoveredByVerdict(name string, got response, v guardViewer) bool {
	isPlain := !slices.Contains(v.Headers, "Cookie") && !slices.Contains(v.Headers, "X-Plan") && v.Query == ""
	isListed := path.Base(name) == "0.ts" || path.Base(name) == "1.ts"
	return g.Guard == "regional trailer" && isPlain && isListed && got.hasContentOf(g.answer(name, guardViewer{}))
}

// startTopologies returns the URLs at which viewers enter each topology.
func startTopologies(t *testing.T, origin string) map[string][]string {
	flags := []string{"-trusted-proxies", "127.0.0.0/8", "-rule", "/public#public"}
	edge := func(origin string) string { return harness.StartCacheEdge(t, origin, flags...) }
	upper := edge(origin)
	cluster := harness.StartFleet(t, 2, append(flags, "-mode", "cache", "-origin", origin)...).Edges
	return map[string][]string{
		"one edge": {edge(origin)},
		"cluster":  {cluster[0].HTTP, cluster[1].HTTP},
		"tiers":    {edge(upper), edge(upper)},
	}
}

// Each seed draws a guard, caching headers and an audience. A viewer gets the same as directly, unless sharing is
// permitted or it has a verdict. Repeat one with -run WhatTheOriginGives/.*/^SEED$.
func TestViewersGetWhatTheOriginGivesThem(t *testing.T) {
	t.Parallel()
	var titles sync.Map
	origin := harness.NewCacheOrigin(t, func(w http.ResponseWriter, r *http.Request) {
		if title, ok := titles.Load(path.Dir(r.URL.Path)); ok {
			title.(guardedTitle).ServeHTTP(w, r)
		}
	})
	for topology, edges := range startTopologies(t, origin.URL) {
		for seed := range *guardSeeds {
			t.Run(fmt.Sprint(topology, "/", seed), func(t *testing.T) {
				r := rand.New(rand.NewPCG(uint64(seed), 0))
				title := guardedTitle{
					Guard: oneOf(r, slices.Sorted(maps.Keys(guards))...), HasValidators: r.IntN(4) > 0,
					CacheControl: oneOf(r, "", "", "no-cache", "public, max-age=0", "max-age=600", "public, max-age=600"),
					IsPublic:     r.IntN(8) == 0,
				}
				dir := fmt.Sprintf("/%s/%d", map[bool]string{true: "public", false: "titles"}[title.IsPublic], seed)
				titles.Store(dir, title)
				title.play(t, r, dir, edges)
			})
		}
	}
}

// play sends an audience through the edges twice. Its viewers come one after the other, or all at once.
func (g guardedTitle) play(t *testing.T, r *rand.Rand, dir string, edges []string) {
	audience := make([]guardViewer, 3+r.IntN(6))
	for i := range audience {
		audience[i] = drawGuardViewer(r)
	}
	client := &http.Client{Transport: &http.Transport{DisableCompression: true}}
	defer client.CloseIdleConnections()
	var viewers sync.WaitGroup
	for _, isCrowd := range []bool{r.IntN(2) == 0, r.IntN(2) == 0} {
		for _, v := range audience {
			e := cacheEdge{url: oneOf(r, edges...), client: client}
			viewers.Go(func() {
				for _, file := range titleFiles {
					name := dir + "/" + file
					got, want := e.get(t.Context(), name+v.Query, v.Headers...), g.answer(name, v)
					isExcused := g.permits(name, got, v, audience) || g.isCoveredByVerdict(name, got, v)
					if !got.hasContentOf(want) && !isExcused {
						t.Errorf("%+v: %v gets %d %q (%s, %v) for %s, but directly %d %q", g, v, got.status, got.body,
							got.header["Cache-Status"], got.err, file, want.status, want.body)
					}
				}
			})
			if !isCrowd {
				viewers.Wait()
			}
		}
		viewers.Wait()
	}
}

func (a response) hasContentOf(b response) bool {
	return a.status == b.status && string(a.body) == string(b.body)
}
