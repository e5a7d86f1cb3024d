package purge

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// Repeating a purge takes no extra space in the log.
func TestPurgeRepeated(t *testing.T) {
	var l Log
	now := time.Now()
	for range 1000 {
		l.Add(Order{URL: "/live/a.m3u8"}, now)
	}
	l.Add(Order{Prefix: "/live/", Soft: true}, now)
	if len(l.Purges) != 2 { // a soft purge does not cover a hard one
		t.Errorf("%d purges: %+v", len(l.Purges), l.Purges)
	}
	l.Add(Order{Prefix: "/live/"}, now)
	if len(l.Purges) != 1 || l.Purges[0].Number != 1002 {
		t.Errorf("%d purges: %+v", len(l.Purges), l.Purges)
	}
	if b := l.message(1, now.Add(2*messageTTL)); len(b) != 9 {
		t.Errorf("the message has expired purges: %q", b)
	}
}

func TestLongPurgeBecomesPrefix(t *testing.T) {
	long := strings.Repeat("é", 300)
	f := func(in, want Order) {
		t.Helper()
		if got := in.truncate(); got != want {
			t.Errorf("truncate(%+v) = %+v, want %+v", in, got, want)
		}
	}
	f(Order{URL: "/a?b", Soft: true}, Order{URL: "/a?b", Soft: true})
	f(Order{URL: "/a?" + long, Soft: true}, Order{Prefix: "/a", Soft: true})
	f(Order{URL: "/" + long}, Order{Prefix: "/" + long[:398]})
	f(Order{Prefix: "/a" + long}, Order{Prefix: "/a" + long[:398]})
	odd := "/caf\xe9/" + strings.Repeat("x", 500)
	f(Order{URL: odd}, Order{Prefix: odd[:maxPurgeText]})
}

// For any sequence of purges, the message fits the size limit and covers every purge.
func FuzzPurgeLog(f *testing.F) {
	f.Add("/a /b /c?d +t -/e", uint8(40))
	f.Add("/ä/b /ö/c /ä/d?x", uint8(200))
	f.Fuzz(func(t *testing.T, words string, times uint8) {
		if len(words) > 500 {
			return // too slow
		}
		var l Log
		var all []Order
		now := time.Now()
		for i := range int(times % 64) {
			for w := range strings.FieldsSeq(strings.ToValidUTF8(words, "")) {
				p := Order{Soft: i%2 == 0}
				if w = fmt.Sprintf("%s%d", w, i); w[0] == '/' {
					p.URL = w
				} else if w[0] == '-' {
					p.Prefix = "/" + w
				} else {
					p.Tag = w[:min(len(w), maxTag)]
				}
				all = append(all, p)
				l.Add(p, now)
			}
		}
		b := l.message(1, now)
		_, entries, ok := decodePurges(b)
		if !ok {
			t.Fatalf("unreadable: %q", b)
		}
		var got []Order
		for _, n := range entries {
			got = append(got, n.Order)
		}
		for _, p := range all {
			if !isCovered(p, got) {
				t.Fatalf("%+v is not covered: %+v", p, got)
			}
		}
	})
}

func TestLogMergesAtItsBound(t *testing.T) {
	l := Log{Most: 4}
	for i := range 20 {
		l.Add(Order{URL: fmt.Sprintf("/vod/%d.ts", i)}, time.Now())
		if len(l.Purges) > l.Most {
			t.Fatalf("%d purges, want at most %d", len(l.Purges), l.Most)
		}
	}
}
