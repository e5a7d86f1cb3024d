package admin

import (
	"bytes"
	"crypto/sha256"
	_ "embed" // for the status page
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

// A rendered status page is cached for pageTTL, so that many operators cost no more than one. The cache holds one page
// per search string, up to maxCachedPages.
const (
	pageTTL        = 2 * time.Second
	maxCachedPages = 16
)

// A statusPage renders and caches the HTML status page. html/template escapes all texts, some of which viewers control.
type statusPage struct {
	html   *template.Template
	policy string // Content-Security-Policy, with the hash of the page's script

	mu        sync.Mutex        // held while taking the snapshot and rendering
	refreshed time.Time         // time of the snapshot
	cache     map[string][]byte // rendered pages by search
	snapshot  *statusPageModel
	lastBytes map[string]uint64  // bytes received per feed at the snapshot
	rates     map[string]float64 // bits per second per feed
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

// pageData is the input of the status page's template.
type pageData struct {
	Script                  template.JS
	Version, Uptime, State  string
	Search                  string
	Problems                []string
	MoreProblems            int
	Streams, Origins, Nodes statusTable
	Viewers, Bans           statusTable
	Drain                   pageButton // starts or ends draining
	Levels                  []string
	Level                   string // current log level
	Cache                   cacheView
	Gate                    admissionView
	Charts                  []sparkline
	Parts                   []readinessResult
	PartsWithPages          []string // names of parts with their own routes
}

// cacheView is the cache's summary on the status page.
type cacheView struct {
	HitPercent int // share of requests served from the cache
	Objects    int
	RAM, Disk  string
}

// admissionView is admission control's summary on the status page.
type admissionView struct {
	Viewers, RTSP, HTTP, Banned int
	Sent                        string
	Refused                     uint64
}

// renderPage returns the status page for a search. The caller must not modify the result.
func (a *Admin) renderPage(search string) ([]byte, error) {
	p := a.page
	p.mu.Lock()
	defer p.mu.Unlock()
	if now := time.Now(); now.Sub(p.refreshed) >= pageTTL {
		p.snapshot, p.cache = a.takeSnapshot("splitter", "origins", "cache", "admission", "cluster"),
			map[string][]byte{}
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

// updateRates computes each feed's bit rate since the previous snapshot. For a new feed, it uses the average since the
// feed started.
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

// pageData builds the template's input. a.page.mu must be held.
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
		Gate: admissionView{
			snap.Admission.Viewers, snap.Admission.RTSP, snap.Admission.HTTP, snap.Admission.Banned,
			formatBitRate(snap.Admission.Sent), 0,
		},
	}
	v.Viewers, v.Bans = a.viewersAndBans(search)
	v.Drain = pageButton{
		"drain this node", http.MethodPut, "admission/drain",
		"Fail health checks, so that load balancers stop sending viewers?",
	}
	if a.isDrainRequested() {
		v.Drain = pageButton{"undrain this node", http.MethodDelete, "admission/drain", ""}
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
		v.State = "1 problem"
	case n > 1:
		v.State = fmt.Sprintf("%d problems", n)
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
	v := cacheView{
		Objects: c.Objects, RAM: formatUsage(c.RAMUsed, c.RAMLimit), Disk: formatUsage(c.DiskUsed, c.DiskLimit),
	}
	if all := c.Hits + c.Stale + c.Misses; all > 0 {
		v.HitPercent = int(100 * (c.Hits + c.Stale) / all)
	}
	return v
}

func (a *Admin) servePage(w http.ResponseWriter, r *http.Request) {
	b, err := a.renderPage(truncate(r.URL.Query().Get("q")))
	if err != nil {
		a.log.Error("cannot render the status page", zap.Error(err))
		http.Error(w, "Cannot render the status page; try /status.json.", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Security-Policy", a.page.policy)
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Write(b) //nolint:errcheck // the client has disconnected
}
