package searchtest

import (
	"compress/gzip"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"weir/proxy/policy/search"
)

// This file models viewers, for TestEdgeDoesNoHarm.

const (
	holdBack    = 3  // segments between a player's start and the end of a live playlist
	reloadSteps = 10 // between two loads of the page
	switchSteps = 17 // between two changes of the rendition
)

// A sendFunc sends the request of the viewer at an address. It is called concurrently.
type sendFunc func(*http.Request, netip.Addr) *http.Response

// A fetch is one request of a viewer, and its response.
type fetch struct {
	req       *http.Request
	step      int
	from, to  time.Duration
	status    int
	isFailure bool   // the response does not say whether another origin would serve it
	text      string // the header and the decoded body
	body      string // without the padding of a segment
	size      int
	listedBy  string   // the encoder of a segment according to the playlist; empty if the URL was guessed
	rendition string   // that the viewer plays
	streams   []string // of which the edge lists the viewer after a segment
}

func (f *fetch) isServed() bool { return f.status/100 == 2 }

func (f *fetch) kind() fileKind { return kindOf(f.req.URL) }

// A listing is a media playlist as a player reads it.
type listing struct {
	key      *url.URL
	segments []listedSegment
}

type listedSegment struct {
	url                     *url.URL
	sequence, discontinuity int
	encoder                 string
}

// listing parses the response. It shares no code with the edge.
func (f *fetch) listing() (l listing) {
	if path.Ext(f.req.URL.Path) == ".mpd" {
		return f.mpdListing()
	}
	var next listedSegment
	for line := range strings.FieldsSeq(f.body) {
		switch tag, value, _ := strings.Cut(line, ":"); {
		case tag == "#EXT-X-MEDIA-SEQUENCE":
			next.sequence, _ = strconv.Atoi(value)
		case tag == "#EXT-X-DISCONTINUITY-SEQUENCE":
			next.discontinuity, _ = strconv.Atoi(value)
		case tag == "#EXT-X-DISCONTINUITY":
			next.discontinuity++
		case tag == "#EXT-X-KEY":
			l.key = resolve(f.req.URL, strings.Split(value, `"`)[1])
		case tag == "#EXTINF":
			_, next.encoder, _ = strings.Cut(value, ",")
		case line[0] != '#':
			next.url = resolve(f.req.URL, line)
			l.segments = append(l.segments, next)
			next.sequence++
		}
	}
	return l
}

// A play is the record of one viewer.
type play struct {
	account
	site    *site
	send    sendFunc
	step    int
	fetches []*fetch
	cookies map[string]string // as the origin has set them

	rendition string
	variants  map[string]*url.URL // by rendition
	listing   listing             // empty if the last reload has failed
	sample    *url.URL            // of any segment, from which others can be guessed
	next      int                 // media sequence number
}

// run plays one segment in each step, as far as the playlist has them.
func (p *play) run() {
	s, index := p.site, &url.URL{Path: p.site.entryPath()}
	renditions := s.renditions()
	p.variants, p.sample = map[string]*url.URL{}, index
	for _, r := range renditions {
		p.variants[r] = resolve(index, s.variantURI("", r))
	}
	for p.step = range steps {
		time.Sleep(p.Joins + time.Duration(p.step)*segmentDuration - s.elapsed())
		isPageLoad := p.step%reloadSteps == 0
		if isPageLoad && kindOf(index) == indexFile {
			if f := p.get(index.Path); f.isServed() {
				for i, r := range renditions {
					p.variants[r] = resolve(index, strings.Fields(f.body)[2+2*i])
				}
			}
		}
		previous := p.rendition
		p.rendition = renditions[p.step/switchSteps%len(renditions)]
		if s.IsLive || isPageLoad || p.rendition != previous {
			p.reload()
		}
		if isPageLoad && p.listing.key != nil {
			p.get(p.listing.key.String())
		}
		p.playNext()
		if p.step%reloadSteps == reloadSteps-1 && !s.IsLive { // a seek back
			p.get(s.withNumber(p.sample, 0).String())
		}
	}
}

func (p *play) reload() {
	u := *p.variants[p.rendition]
	if p.site.BustsCaches {
		u.RawQuery = strings.TrimPrefix(fmt.Sprint(u.RawQuery, "&_=", time.Now().UnixMilli()), "&")
	}
	p.listing = listing{}
	if f := p.get(u.String()); f.isServed() {
		p.listing = f.listing()
	}
}

// playNext requests the next segment if it is listed. A viewer without a playlist guesses the URL.
func (p *play) playNext() {
	s, listed := p.site, p.listing.segments
	if len(listed) == 0 {
		if s.IsLive {
			p.next = s.newest(p.Joins) - holdBack + p.step
		}
		p.get(s.withNumber(p.sample, p.next).String())
		p.next++
		return
	}
	if p.next < listed[0].sequence {
		p.next = listed[max(0, len(listed)-1-holdBack)].sequence
	}
	if i := p.next - listed[0].sequence; i < len(listed) {
		p.sample = listed[i].url
		f := p.get(p.sample.String())
		f.listedBy, f.streams = listed[i].encoder, s.streamsOf(p.Addr)
		p.next++
	}
}

func (p *play) get(target string) *fetch {
	f := &fetch{req: p.request(target), step: p.step, rendition: p.rendition, from: p.site.elapsed()}
	res := p.send(f.req.Clone(f.req.Context()), p.Addr)
	body := io.Reader(res.Body)
	if res.Header.Get("Content-Encoding") == "gzip" {
		body, _ = gzip.NewReader(body)
	}
	var decoded strings.Builder
	io.Copy(&decoded, body) //nolint:errcheck // the assertions notice a short body
	f.status, f.size, f.to = res.StatusCode, decoded.Len(), p.site.elapsed()
	f.body = strings.Clone(strings.TrimSuffix(decoded.String(), padding))
	f.text = fmt.Sprint(res.Header) + f.body
	f.isFailure = search.OfHTTP(res).Verdict < search.Refuses
	p.site.logf("viewer %v: %d for %s, %s", p.Addr, f.status, f.req.URL, res.Header.Get("Cache-Status"))
	f.req.Header.Set("X-Forwarded-For", p.Addr.String())
	for _, c := range res.Cookies() {
		p.cookies[c.Name] = c.Value
	}
	p.fetches = append(p.fetches, f)
	return f
}

// counterpart returns this viewer's request for the same kind of file in the same step as f, or nil.
func (p *play) counterpart(f *fetch) *fetch {
	for _, own := range p.fetches {
		if own.step == f.step && own.kind() == f.kind() && p.site.isPreview(own.req) == p.site.isPreview(f.req) {
			return own
		}
	}
	return nil
}

// sessionStart returns when the viewer first got the media playlist of f in its session.
func (p *play) sessionStart(f *fetch) time.Duration {
	session := sessionID.FindString(f.req.URL.String())
	first := slices.IndexFunc(p.fetches, func(own *fetch) bool {
		return own.req.URL.Path == f.req.URL.Path && own.isServed() && strings.Contains(own.req.URL.String(), session)
	})
	return p.fetches[first].to
}

// request returns a request with the viewer's credential.
func (p *play) request(target string) *http.Request {
	req := httptest.NewRequest(http.MethodGet, strings.TrimSuffix(target, "?"), nil)
	h := req.Header
	h.Set("User-Agent", "Lavf/61")
	h.Set("Range", "bytes=0-")
	if p.IsBrowser {
		h.Del("Range")
		h.Set("User-Agent", "Mozilla/5.0 "+p.Addr.String())
		h.Set("Accept", "*/*")
		h.Set("Accept-Encoding", "gzip, deflate, br")
		h.Set("Origin", "https://tv.example")
		h.Set("Referer", "https://tv.example/watch/a")
		h.Set("Cookie", "visitor="+p.Addr.String())
	}
	for _, name := range slices.Sorted(maps.Keys(p.cookies)) {
		h.Set("Cookie", strings.TrimPrefix(h.Get("Cookie")+"; "+name+"="+p.cookies[name], "; "))
	}
	name, isParameter := strings.CutPrefix(string(p.site.Check), "?")
	switch query := req.URL.Query(); {
	case kindOf(req.URL) == otherFile, p.Secret == "", p.site.Check == noCheck, p.site.Check == byAddress:
	case isParameter && p.site.PassesOn && req.URL.Path != p.site.entryPath():
	case isParameter:
		query.Set(name, p.Secret)
		req.URL.RawQuery = query.Encode()
	case p.site.Check == byCookie:
		h.Set(name, strings.TrimPrefix(h.Get(name)+"; id="+p.Secret, "; "))
	default:
		h.Set(name, p.Secret)
	}
	return req
}

func (s *site) newPlay(a account, send sendFunc) *play {
	return &play{account: a, site: s, send: send, cookies: map[string]string{}}
}

// runAudience has all accounts play the stream, and visit the application, at once.
func (s *site) runAudience(send sendFunc) (plays, visits []*play) {
	var all sync.WaitGroup
	for _, a := range s.accounts {
		p, visit := s.newPlay(a, send), s.newPlay(a, send)
		plays, visits = append(plays, p), append(visits, visit)
		all.Go(p.run)
		all.Go(visit.browse)
	}
	all.Wait()
	return plays, visits
}
