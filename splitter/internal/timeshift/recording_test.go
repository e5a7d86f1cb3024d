package timeshift

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/url"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// A camera writes a segment of 2 s at each step.
type camera struct {
	t         *testing.T
	recording *Recording
	in        Input
	stepped   time.Duration // how far the system clock has been stepped
}

func newCamera(t *testing.T, a *Archive, clockError time.Duration) *camera {
	c := &camera{t: t, recording: a.Record("/cam"), stepped: clockError}
	c.recording.clockStep = func(time.Time) time.Duration { return c.stepped }
	c.in = Input{
		Rendition: MainRendition, Format: Format{TargetDuration: 2 * time.Second, Muxer: rand.Text()}, Sequence: 1,
		Zero: time.Now(), Duration: 2 * time.Second, IsKey: true, Pack: func(time.Duration) Packed { return Packed{} },
	}
	return c
}

func (c *camera) write(segments int) {
	for range segments {
		time.Sleep(c.in.Duration)
		proxytest.Must(c.t, c.recording.Write(c.t.Context(), &c.in))
		c.in.Sequence, c.in.Start = c.in.Sequence+1, c.in.Start+c.in.Duration
	}
}

func (c *camera) skip() {
	time.Sleep(c.in.Duration)
	c.in.Sequence, c.in.Start = c.in.Sequence+1, c.in.Start+c.in.Duration
}

// wantTimeline compares the segments of /cam with a list of number/run@seconds.
func wantTimeline(t *testing.T, a *Archive, began time.Time, want string) {
	t.Helper()
	w, err := a.Window(t.Context(), "/cam")
	proxytest.Must(t, err)
	all, err := w.Segments(t.Context(), MainRendition, Range{Start: began})
	proxytest.Must(t, err)
	var got []string
	for _, s := range all {
		got = append(got, fmt.Sprintf("%d/%d@%g", s.Number, s.Format.Run, s.Start.Sub(began).Seconds()))
	}
	if strings.Join(got, " ") != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

// Times increase, and numbers have no holes, whatever the clock and the disk do.
func TestRecordingTimeline(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		between func(*Archive, *camera) *camera // two segments before, and two after
		want    string                          // number/run@seconds
	}{
		"step forward": {
			func(_ *Archive, c *camera) *camera { c.stepped = time.Minute; return c },
			"1/1@0 2/1@2 3/2@64 4/2@66",
		},
		"step back": {
			func(_ *Archive, c *camera) *camera { c.stepped = -time.Hour; return c },
			"1/1@0 2/1@2 3/1@3.996 4/1@5.992",
		},
		"step back and restart": {
			func(a *Archive, c *camera) *camera { c.recording.Close(); return newCamera(c.t, a, -time.Hour) },
			"1/1@0 2/1@2 3/2@4 4/2@5.996",
		},
		"missed segment": {
			func(_ *Archive, c *camera) *camera { c.skip(); return c },
			"1/1@0 2/1@2 3/2@6 4/2@8",
		},
		"handover of a recording that is ahead of its muxer": {
			func(a *Archive, c *camera) *camera {
				c.recording.Close()
				next := newCamera(c.t, a, 0)
				next.in = c.in
				next.in.Sequence, next.in.Start, next.in.Zero = 1, 0, c.in.Zero.Add(-8*time.Millisecond)
				next.write(2) // the inherited window
				return next
			},
			"1/1@0 2/1@2 3/1@4 4/1@6",
		},
		"restart that repeats a segment": {
			func(a *Archive, c *camera) *camera {
				c.recording.Close()
				c = newCamera(c.t, a, 0)
				c.in.Zero = c.in.Zero.Add(-1900 * time.Millisecond)
				return c
			},
			"1/1@0 2/1@2 3/2@4.1",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				a, err := New(Config{
					Dir: t.TempDir(), Budget: 1 << 30, Log: zap.NewNop(),
					Window: func(string) time.Duration { return time.Hour },
				})
				proxytest.Must(t, err)
				proxytest.Background(t, func(ctx context.Context) error { a.Run(ctx); return nil })
				cam := newCamera(t, a, 0)
				cam.write(2)
				cam = c.between(a, cam)
				cam.write(2)
				cam.recording.Close()
				wantTimeline(t, a, began, c.want)
			})
		})
	}
}

func TestGapBlamesOnlyASlowDisk(t *testing.T) {
	t.Parallel()
	for delay, want := range map[time.Duration]error{time.Millisecond: errOverrun, 2 * time.Second: errBehind} {
		synctest.Test(t, func(t *testing.T) {
			a := startArchive(t, time.Hour, Config{Dir: t.TempDir()}, func(a *Archive) {
				a.disk.write = func(f *os.File, b []byte) (int, error) {
					proxy.Sleep(t.Context(), delay)
					return f.Write(b)
				}
			})
			cam := newCamera(t, a.Archive, 0)
			defer cam.recording.Close()
			cam.write(2)
			cam.skip()
			cam.write(1)
			if got := a.Status().Streams[0].LastError; got != want.Error() {
				t.Errorf("with writes of %v: %s", delay, got)
			}
		})
	}
}

func TestParseQuery(t *testing.T) {
	t.Parallel()
	for query, want := range map[string]string{
		"lang=de":                                  "live",
		"utc=1800000000&lutc=1800000900":           "1800000000000 open",
		"utc=1800000000.25&duration=90.5":          "1800000000250 1m30.5s",
		"utc=2027-01-15T08:00:00Z":                 "1800000000000 open",
		"utc=2027-01-15T09:00:00+01:00&duration=1": "1800000000000 1s",
		"utc=2027-01-15T08:00:00":                  "neither Unix seconds", // local time
		"utc=1800000000000":                        "neither Unix seconds", // milliseconds
		"utc=NaN":                                  "neither Unix seconds",
		"utc={utc}":                                "neither Unix seconds",
		"utc=1800000000&duration=-5":               "not a positive number",
		"utc=1800000000&duration=0":                "not a positive number",
	} {
		values, _ := url.ParseQuery(query)
		r, ok, err := ParseQuery(values)
		got := fmt.Sprint(r.Start.UnixMilli(), " ", r.End.Sub(r.Start))
		switch {
		case err != nil:
			got = proxy.Refused(err).Detail
		case !ok:
			got = "live"
		case r.IsOpen():
			got = fmt.Sprint(r.Start.UnixMilli(), " open")
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", query, got, want)
		}
	}
}
