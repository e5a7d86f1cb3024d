package progressive

import (
	"context"
	"net/http"
	"strconv"
	"sync"

	"weir/proxy"
	"weir/proxy/sdp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/remux"
	"weir/splitter/radio"
)

// A listener is a viewer of a feed's sound alone, who gets it as old radios know it: HTTP that does not end, with titles in
// between for whoever asks for them (ICY).
type listener struct {
	*watcher
	titles radio.ICYInterleaver
}

// serveRadio answers with the sound of a feed.
func (s *server) serveRadio(w http.ResponseWriter, r *http.Request, f *live.Feed) {
	ending := proxy.ViewerFrom(r.Context()).Route.Suffix
	serveFile(s, w, r, f, remux.Audio[ending].Of(f), func(of *watcher, made *radio.Packager, first *radio.Chunk) (err error) {
		ctx, out := s.endless(w, r, radio.Formats[ending].Type)
		of.out = out
		defer out.end(false)
		x := &listener{of, radio.ICYInterleaver{Every: interval(r)}}
		introduce(w.Header(), f.SDP, x.titles.Every)
		if r.Method != http.MethodHead {
			err = follow(ctx, of, made, first, func(p *radio.Chunk) error { return x.give(ctx, p) })
		}
		return err
	})
}

// Between two titles there are so many bytes of sound, unless the viewer says otherwise within bounds.
const (
	usualInterval = 16000
	leastInterval = 1000
	mostInterval  = 1 << 20
)

// interval is how often a viewer wants to know what is on the air; 0: never.
func interval(r *http.Request) int {
	if r.Header.Get("Icy-Metadata") != "1" {
		return 0
	}
	n, err := strconv.Atoi(r.Header.Get("Icy-Metaint"))
	if err != nil {
		return usualInterval
	}
	return min(max(n, leastInterval), mostInterval)
}

// introduce writes what players show of a station. Some old ones know the names of these fields in lower case only.
func introduce(h http.Header, about *sdp.Session, every int) {
	h.Set("Access-Control-Expose-Headers", "*")
	say := func(name, value string) {
		if value != "" {
			h["icy-"+name] = []string{value}
		}
	}
	say("name", about.Name())
	if rate := about.BitRate(); rate > 0 {
		say("br", strconv.Itoa(rate/1000))
	}
	if every > 0 {
		say("metaint", strconv.Itoa(every))
	}
}

// joined lends room to put sound and titles together.
var joined = sync.Pool{New: func() any { return new([]byte) }}

func (x *listener) give(ctx context.Context, p *radio.Chunk) error {
	b := p.Bytes
	if x.titles.Due(len(b)) {
		lent := joined.Get().(*[]byte)
		defer joined.Put(lent)
		*lent = x.titles.Append((*lent)[:0], b, p.Title)
		b = *lent
	} else {
		x.titles.Pass(b)
	}
	return x.write(ctx, b)
}
