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
	fresh = 2 * time.Second
	kept  = 16
)

// A page writes the status page, for people: what is wrong, then the streams, then what they depend on. html/template
// escapes every text, since viewers choose some of them.
type page struct {
	html   *template.Template
	policy string // allows the page its one script, by hash, and what that fetches

	mu     sync.Mutex        // held while parts are asked, and while the page is written
	at     time.Time         // when they were asked last
	made   map[string][]byte // since then, by the search
	known  *known
	before map[string]uint64  // bytes that feeds had received then
	rates  map[string]float64 // of feeds, in bits a second
}

func newPage() *page {
	sum := sha256.Sum256([]byte(pageScript))
	return &page{
		html: template.Must(template.New("page").Parse(pageHTML)),
		policy: "default-src 'none'; style-src 'unsafe-inline'; script-src 'sha256-" +
			base64.StdEncoding.EncodeToString(sum[:]) +
			"'; connect-src 'self'; media-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'",
	}
}

// A view is what the template sees.
type view struct {
	Script                  template.JS
	Version, Uptime, State  string
	Search                  string
	Wrong                   []string
	MoreWrong               int
	Streams, Origins, Nodes table
	Viewers, Bans           table
	Drain                   act // this node, or end that
	Levels                  []string
	Level                   string // of the log
	Cache                   cacheView
	Gate                    gateView
	Charts                  []chart
	Parts                   []check
	Own                     []string // parts with pages of their own
}

type cacheView struct {
	Share     int // of requests, in percent, that were answered from what is stored
	Objects   int
	RAM, Disk string
}

type gateView struct {
	Viewers, RTSP, HTTP, Banned int
	Sent                        string
	Refused                     uint64
}

// write returns the page for a search, which nobody changes.
func (a *Admin) write(search string) ([]byte, error) {
	p := a.page
	p.mu.Lock()
	defer p.mu.Unlock()
	if now := time.Now(); now.Sub(p.at) >= fresh {
		p.known, p.made = a.look("splitter", "origins", "cache", "admission", "cluster"), map[string][]byte{}
		p.measure(now.Sub(p.at))
		p.at = now
	}
	if b := p.made[search]; b != nil {
		return b, nil
	}
	var b bytes.Buffer
	if err := p.html.Execute(&b, a.view(search)); err != nil {
		return nil, err
	}
	if len(p.made) < kept {
		p.made[search] = b.Bytes()
	}
	return b.Bytes(), nil
}

// measure compares what feeds have received with what they had. For what is new it is the mean since the feed began.
func (p *page) measure(passed time.Duration) {
	before := p.before
	p.before, p.rates = map[string]uint64{}, map[string]float64{}
	for i := range p.known.Splitter.Feeds {
		f := &p.known.Splitter.Feeds[i]
		name := f.name()
		p.before[name] = f.Received
		last, ok := before[name]
		if ok && last <= f.Received && passed < time.Minute {
			p.rates[name] = 8 * float64(f.Received-last) / passed.Seconds()
		} else if f.Since > 0 {
			p.rates[name] = 8 * float64(f.Received) / f.Since
		}
	}
}

// view is called with the page's lock held.
func (a *Admin) view(search string) *view {
	k, rates := a.page.known, a.page.rates
	checks, ready := a.checks()
	v := &view{
		Script: template.JS(pageScript), Version: a.conf.Version, Search: search, State: "ready", Parts: checks,
		Uptime:  span(float64(int64(time.Since(a.started).Seconds()))),
		Streams: newTable(k.streams(rates), search, "stream", "viewers", "bit rate"),
		Origins: newTable(k.servers(), search, "origin", "in use", ""),
		Nodes:   newTable(k.edges(), search, "node", "", ""),
		Charts:  a.history.charts(),
		Gate:    gateView{k.Admission.Viewers, k.Admission.RTSP, k.Admission.HTTP, k.Admission.Banned, bits(k.Admission.Sent), 0},
	}
	v.Viewers, v.Bans = a.viewersAndBans(search)
	v.Drain = act{"drain this node", http.MethodPut, "admission/drain", "Have load balancers send nobody here?"}
	if a.drains() {
		v.Drain = act{"take viewers again", http.MethodDelete, "admission/drain", ""}
	}
	v.Levels, v.Level = []string{"debug", "info", "warn", "error"}, a.conf.Level.String()
	for _, n := range k.Admission.Refused {
		v.Gate.Refused += n
	}
	v.Cache = k.Cache.view()
	v.Wrong = a.sentences(k, checks)
	switch n := len(v.Wrong); {
	case a.draining.Load():
		v.State = "draining"
	case !ready:
		v.State = "not ready"
	case n == 1:
		v.State = "1 thing is wrong"
	case n > 1:
		v.State = fmt.Sprintf("%d things are wrong", n)
	}
	if v.MoreWrong = len(v.Wrong) - maxWrong; v.MoreWrong > 0 {
		v.Wrong = v.Wrong[:maxWrong]
	}
	for _, p := range a.conf.Parts {
		if _, ok := p.Part.(proxy.AdminProvider); ok {
			v.Own = append(v.Own, p.Name)
		}
	}
	return v
}

func (c *cacheStatus) view() cacheView {
	v := cacheView{Objects: c.Objects, RAM: bytesOf(c.RAMUsed, c.RAMLimit), Disk: bytesOf(c.DiskUsed, c.DiskLimit)}
	if all := c.Hits + c.Stale + c.Misses; all > 0 {
		v.Share = int(100 * (c.Hits + c.Stale) / all)
	}
	return v
}

func (a *Admin) servePage(w http.ResponseWriter, r *http.Request) {
	b, err := a.write(cut(r.URL.Query().Get("q")))
	if err != nil {
		a.log.Error("status page", zap.Error(err))
		http.Error(w, "The page cannot be shown; /status.json may.", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Security-Policy", a.page.policy)
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Write(b) //nolint:errcheck // who asked has gone
}
