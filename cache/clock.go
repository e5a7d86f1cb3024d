package cache

import (
	"io"
	"net/http"

	"weir/cache/internal/live"
	"weir/cache/internal/media"
	"weir/cache/internal/originbody"
	"weir/cache/internal/rules"
)

// DASH players set their clock by the URL in a live MPD's UTCTiming, and ignore Age. With an old time, they request
// segments that are gone. Such requests therefore go straight to the origin. The edge that owns the URL may never have
// seen the MPD.

// learnClocks records the clocks of a live MPD, which may be nil.
func (c *Cache) learnClocks(info *media.PlaylistSummary, host string) {
	if info == nil {
		return
	}
	for _, clock := range info.Clocks {
		c.live.RecordClock(c.idOf(clock.Target, host), clock.IsHead)
	}
}

func (v *viewerRequest) asksForClock() bool {
	return v.c.live.IsClock(v.sharedKey.ID, v.req.Method == http.MethodHead)
}

// reviewClock lets the cache store the responses for a clock's URL again if res shows that they are not the time.
func (v *viewerRequest) reviewClock(res *http.Response) {
	if v.req.Method != http.MethodGet || res.StatusCode != http.StatusOK || !v.asksForClock() {
		return
	}
	body := io.Reader(res.Body)
	start, err := v.c.buffers.Peek(&body, live.MaxTimeSize+1)
	res.Body = originbody.ReadCloser{Reader: body, Closer: res.Body}
	if err == nil && !live.IsTime(start, !rules.IsIdentity(res.Header.Get("Content-Encoding"))) {
		v.c.live.RecordNoClock(v.sharedKey.ID)
	}
}
