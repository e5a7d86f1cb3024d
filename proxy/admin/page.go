package admin

import (
	"bytes"
	"crypto/sha256"
	_ "embed" // the page is part of the program
	"encoding/base64"
	"fmt"
	"html/template"
	"net/http"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
)

//go:embed page.html
var pageHTML string

//go:embed page.js
var pageScript string

// fresh is how long the parts are not asked again: ten onlookers cost what one does. Meanwhile the page is kept
// for so many searches.
const (
	pageTTL        = 2 * time.Second
	maxCachedPages = 16
)

// A page writes the status page, for people: what is wrong, then the streams, then what they depend on. html/template
// escapes every text, since viewers choose some of them.
type statusPage struct {
	html   *template.Template
	policy string // allows the page its one script, by hash, and what that fetches

	mu        sync.Mutex        // held while parts are asked, and while the page is written
	refreshed time.Time         // when they were asked last
	cache     map[string][]byte // since then, by the search
	snapshot  *snapshot
	lastBytes map[string]uint64  // bytes that feeds had received then
	rates     map[string]float64 // of feeds, in bits a second
}

func newStatusPage() *statusPage {
	sum := sha256.Sum256([]byte(pageScript))
	return &statusPage{
		html: template.Must(template.New("page").Parse(pageHTML)),
		policy: "default-src 'none'; style-src 'unsafe-inline'; script-src 'sha256-" +
			base64.StdEncoding.EncodeToString(sum[:]) +
			"'; connect-src 'self'; media-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'",
	}
}

// A view is what the template sees.
type pageData struct {
	Script                  template.JS
	Version, Uptime, State  string
	Search                  string
	Problems                []string
	MoreProblems            int
	Streams, Origins, Nodes table
	Viewers, Bans           table
	Drain                   action // this node, or end that
	Levels                  []string
	Level                   string // of the log
	Cache                   cacheView
	Gate                    gateView
	Charts                  []chart
	Parts                   []checkResult
	PartsWithPages          []string // parts with pages of their own
}

type cacheView struct {
	HitPercent int // of requests, in percent, that were answered from what is stored
	Objects    int
	RAM, Disk  string
}

type gateView struct {
	Viewers, RTSP, HTTP, Banned int
	Sent                        string
	Refused                     uint64
}

// write returns the page for a search, which nobody changes.
func (a *Admin) renderPage(search string) ([]byte, error) {
	p := a.page
	p.mu.Lock()
	defer p.mu.Unlock()
	if now := time.Now(); now.Sub(p.refreshed) >= pageTTL {
		p.snapshot, p.cache = a.takeSnapshot("splitter", "origins", "cache", "admission", "cluster"), map[string][]byte{}
		p.updateRates(now.Sub(p.refreshed))
		p.refreshed = now
	}
	if b := p.cache[search]; b != nil {
		return b, nil
	}
	var b bytes.Buffer
	if err := p.html.Execute(&b, a.pageData(search)); err != nil {
		return nil, err
	}
	if len(p.cache) < maxCachedPages {
		p.cache[search] = b.Bytes()
	}
	return b.Bytes(), nil
}

// measure compares what feeds have received with what they had. For what is new it is the mean since the feed began.
func (p *statusPage) updateRates(elapsed time.Duration) {
	before := p.lastBytes
	p.lastBytes, p.rates = map[string]uint64{}, map[string]float64{}
	for i := range p.snapshot.Splitter.Feeds {
		f := &p.snapshot.Splitter.Feeds[i]
		name := f.name()
		p.lastBytes[name] = f.Received
		last, ok := before[name]
		if ok && last <= f.Received && elapsed < time.Minute {
			p.rates[name] = 8 * float64(f.Received-last) / elapsed.Seconds()
		} else if f.Since > 0 {
			p.rates[name] = 8 * float64(f.Received) / f.Since
		}
	}
}

// view is called with the page's lock held.
func (a *Admin) pageData(search string) *pageData {
	snap, rates := a.page.snapshot, a.page.rates
	checks, ready := a.checks()
	v := &pageData{
		Script: template.JS(pageScript), Version: a.conf.Version, Search: search, State: "ready", Parts: checks,
		Uptime:  formatDuration(float64(int64(time.Since(a.started).Seconds()))),
		Streams: newTable(snap.streamRows(rates), search, "stream", "viewers", "bit rate"),
		Origins: newTable(snap.originRows(), search, "origin", "in use", ""),
		Nodes:   newTable(snap.nodeRows(), search, "node", "", ""),
		Charts:  a.history.charts(),
		Gate:    gateView{snap.Admission.Viewers, snap.Admission.RTSP, snap.Admission.HTTP, snap.Admission.Banned, formatBitRate(snap.Admission.Sent), 0},
	}
	v.Viewers, v.Bans = a.viewersAndBans(search)
	v.Drain = action{"drain this node", http.MethodPut, "admission/drain", "Have load balancers send nobody here?"}
	if a.isDrainRequested() {
		v.Drain = action{"take viewers again", http.MethodDelete, "admission/drain", ""}
	}
	v.Levels, v.Level = []string{"debug", "info", "warn", "error"}, a.conf.Level.String()
	for _, n := range snap.Admission.Refused {
		v.Gate.Refused += n
	}
	v.Cache = snap.Cache.view()
	v.Problems = a.problems(snap, checks)
	switch n := len(v.Problems); {
	case a.draining.Load():
		v.State = "draining"
	case !ready:
		v.State = "not ready"
	case n == 1:
		v.State = "1 thing is wrong"
	case n > 1:
		v.State = fmt.Sprintf("%d things are wrong", n)
	}
	if v.MoreProblems = len(v.Problems) - maxProblems; v.MoreProblems > 0 {
		v.Problems = v.Problems[:maxProblems]
	}
	for _, p := range a.conf.Parts {
		if _, ok := p.Part.(proxy.AdminProvider); ok {
			v.PartsWithPages = append(v.PartsWithPages, p.Name)
		}
	}
	return v
}

func (c *cacheStatus) view() cacheView {
	v := cacheView{Objects: c.Objects, RAM: formatUsage(c.RAMUsed, c.RAMLimit), Disk: formatUsage(c.DiskUsed, c.DiskLimit)}
	if all := c.Hits + c.Stale + c.Misses; all > 0 {
		v.HitPercent = int(100 * (c.Hits + c.Stale) / all)
	}
	return v
}

func (a *Admin) servePage(w http.ResponseWriter, r *http.Request) {
	b, err := a.renderPage(truncate(r.URL.Query().Get("q")))
	if err != nil {
		a.log.Error("status page", zap.Error(err))
		http.Error(w, "The page cannot be shown; /status.json may.", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Security-Policy", a.page.policy)
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Write(b) //nolint:errcheck // who asked has gone
}
