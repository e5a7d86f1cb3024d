package uplink

import (
	"context"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
)

const mbit = 1e6 / 8 // bytes

// A testLink is a Scheduler on simulated time, with the transfers of a test.
type testLink struct {
	*Scheduler
	t  *testing.T
	wg sync.WaitGroup
}

func simulate(t *testing.T, bandwidth proxy.BitRate, test func(l *testLink)) {
	synctest.Test(t, func(t *testing.T) {
		l := &testLink{Scheduler: New(), t: t}
		l.SetBandwidth(bandwidth)
		t.Cleanup(l.wg.Wait)
		test(l)
	})
}

// An originBody delivers at a rate in Mbit/s until the test ends.
type originBody struct {
	ctx  context.Context
	rate float64
}

func (b originBody) Read(p []byte) (int, error) {
	proxy.Sleep(b.ctx, time.Duration(float64(len(p))/b.rate/mbit*float64(time.Second)))
	return len(p), b.ctx.Err()
}

// get returns a paced body of size bytes, or an endless one if that is -1.
func (l *testLink) get(d *proxy.Demand, size int64, rate float64) (io.ReadCloser, error) {
	req := httptest.NewRequestWithContext(l.t.Context(), "GET", "/tv", nil)
	if err := l.AdmitRequest(req, d); err != nil {
		return nil, err
	}
	res := &http.Response{
		StatusCode: 200, ContentLength: size, Header: http.Header{"Content-Type": {"video/mp2t"}},
		Body: io.NopCloser(io.LimitReader(originBody{l.t.Context(), rate}, size&math.MaxInt64)),
	}
	l.Pace(req, res, d)
	return res.Body, nil
}

// A meter counts the bytes of a transfer.
type meter struct{ atomic.Int64 }

func (m *meter) Write(p []byte) (int, error) {
	m.Add(int64(len(p)))
	return len(p), nil
}

func (l *testLink) read(d *proxy.Demand, size int64, rate float64) *meter {
	m := new(meter)
	body, _ := l.get(d, size, rate)
	l.wg.Go(func() { io.Copy(m, body) })
	return m
}

func (l *testLink) download(d *proxy.Demand) *meter { return l.read(d, 1<<40, 100) }

// wantRates checks the Mbit/s of transfers, once they have settled.
func (l *testLink) wantRates(want map[*meter]float64) {
	l.t.Helper()
	time.Sleep(3 * time.Second)
	for m := range want {
		m.Store(0)
	}
	time.Sleep(10 * time.Second)
	for m, rate := range want {
		if got := float64(m.Load()) / 10 / mbit; math.Abs(got-rate) > 0.01+rate/20 || got == 0 {
			l.t.Errorf("%.3f Mbit/s, want %v", got, rate)
		}
	}
}

func TestClassesAreServedInOrder(t *testing.T) {
	simulate(t, 10e6, func(l *testLink) {
		warming := proxy.BackgroundDemand()
		warm := l.download(warming)
		l.wantRates(map[*meter]float64{warm: 9})
		l.pull("/a", 4, nil)
		l.wantRates(map[*meter]float64{warm: 5})
		if l.IsBusy() {
			l.t.Error("busy, although background transfers advance")
		}
		a, b := l.download(new(proxy.Demand)), l.download(new(proxy.Demand))
		l.wantRates(map[*meter]float64{a: 2.5, b: 2.5, warm: 0})
		if !l.IsBusy() {
			l.t.Error("not busy, although background transfers wait")
		}
		warming.Promote()
		l.read(new(proxy.Demand), -1, 2)
		l.wantRates(map[*meter]float64{a: 1, b: 1, warm: 1})
		l.SetBandwidth(20e6)
		l.wantRates(map[*meter]float64{a: 4, b: 4, warm: 4})
		l.SetBandwidth(0)
		l.wantRates(map[*meter]float64{a: 100, b: 100, warm: 100})
	})
}

func TestEndlessResponseThatDoesNotFitGetsTheRest(t *testing.T) {
	simulate(t, 10e6, func(l *testLink) {
		first := l.read(new(proxy.Demand), -1, 6)
		time.Sleep(10 * time.Second)
		l.wantRates(map[*meter]float64{first: 6, l.read(new(proxy.Demand), -1, 100): 3})
	})
}

// segment downloads two seconds of a rendition, and returns how long that took.
func (l *testLink) segment(title, rendition string, bitrate, linkRate float64) (time.Duration, error) {
	const duration = 2 * time.Second
	began := time.Now()
	body, err := l.get(&proxy.Demand{Segment: proxy.LiveSegment{
		Rendition: rendition, Title: title, Path: rendition, Duration: duration, Interval: duration,
	}},
		int64(2*bitrate*mbit), linkRate)
	if err != nil {
		return 0, err
	}
	defer body.Close()
	io.Copy(new(meter), body)
	return time.Since(began), nil
}

// follow plays a rendition of 4 Mbit/s until stop is called. Each segment must arrive in time.
func (l *testLink) follow(title string) (stop func()) {
	ctx, stop := context.WithCancel(l.t.Context())
	l.wg.Go(func() {
		for ctx.Err() == nil {
			took, err := l.segment(title, title+"/high", 4, 100)
			if err != nil || took > 2*time.Second {
				l.t.Errorf("a segment of %s took %v: %v", title, took, err)
			}
			proxy.Sleep(ctx, 2*time.Second-took)
		}
	})
	time.Sleep(5 * time.Second)
	return stop
}

func TestLiveSegmentsPrecedeDownloads(t *testing.T) {
	simulate(t, 10e6, func(l *testLink) {
		want := map[*meter]float64{}
		for range 40 {
			want[l.download(new(proxy.Demand))] = 5.0 / 40
		}
		l.follow("/a")
		l.wantRates(want)
	})
}

func TestRenditionThatDoesNotFit(t *testing.T) {
	simulate(t, 10e6, func(l *testLink) {
		play := func(title, rendition string, bitrate float64) (err error) {
			for i := 0; i < 3 && err == nil; i++ {
				_, err = l.segment(title, title+rendition, bitrate, 100)
			}
			return err
		}
		l.follow("/a")
		leave := l.follow("/b")
		l.wantRefusal("the audio of a third title", play("/c", "/audio", 0.1), false)
		l.wantRefusal("its video", play("/c", "/high", 4), true)
		l.wantRefusal("another rendition of a running title", play("/a", "/low", 2), false)
		leave()
		l.wantRefusal("a change of channels", play("/d", "/high", 4), false)
		time.Sleep(5 * time.Second)
		l.wantRefusal("the third title, when there is room", play("/c", "/high", 4), false)
	})
}
