package pathrule

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func TestPatternMatch(t *testing.T) {
	for _, c := range []struct {
		pattern    Pattern
		path, name string
		ok         bool
	}{
		{Prefix("/"), "/a/b", "", true},
		{Prefix("/live"), "/live", "", true},
		{Prefix("/live"), "/live/", "", true},
		{Prefix("/live"), "/live/a", "", true},
		{Prefix("/live"), "/lively", "", false},
		{Prefix("/live/*"), "/live/a", "", false},
		{Glob("/live"), "/live", "", true},
		{Glob("/live"), "/live/a", "", false},
		{Glob("/live/*"), "/live/a/b", "a/b", true},
		{Glob("/live/*"), "/live/", "", false},
		{Glob("/*_720"), "/a_720", "a", true},
		{Glob("/a*a"), "/a", "", false},
	} {
		if name, ok := c.pattern.Match(c.path); name != c.name || ok != c.ok {
			t.Errorf("%v on %s = %q, %v; want %q, %v", c.pattern, c.path, name, ok, c.name, c.ok)
		}
	}
}

func TestMatchesAreOrderedFromGeneralToSpecific(t *testing.T) {
	want := []Pattern{
		Prefix("/"), Glob("/*.ts"), Prefix("/vod"), Glob("/vod/*"), Glob("/vod/*.ts"), Glob("/vod/a*"),
		Prefix("/vod/a.ts"), Glob("/vod/a.ts"),
	}
	var table Table[int]
	for i, p := range slices.Backward(want) {
		table.Set(p, i)
	}
	var got []Pattern
	for p := range table.Matches("/vod/a.ts") {
		got = append(got, p)
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if i, _ := table.Lookup("/vod/b.ts"); want[i] != Glob("/vod/*.ts") {
		t.Errorf("Lookup found %v", want[i])
	}
	if n := testing.AllocsPerRun(10, func() { table.Lookup("/vod/a.ts") }); n > 0 {
		t.Errorf("Lookup allocates %v times", n)
	}
}

func TestTableFindsWhatALinearSearchFinds(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	randomPath := func(names ...string) string {
		var segments []string
		for range r.IntN(4) {
			segments = append(segments, names[r.IntN(len(names))])
		}
		return "/" + strings.Join(segments, "/")
	}
	for range 300 {
		var table Table[int]
		for i := range 10 {
			table.Set(Prefix(randomPath("a", "ab", "b", "*")), i)
			table.Set(Glob(randomPath("a", "ab", "*", "a*", "*b")), i)
		}
		for range 30 {
			path, found := randomPath("a", "ab", "b", "aab", "*", ""), map[Pattern]int{}
			for p := range table.Matches(path) {
				found[p]++
			}
			for p := range table.All() {
				if _, ok := p.Match(path); ok != (found[p] == 1) {
					t.Fatalf("%#v on %s: matches = %v, but found %d times", p, path, ok, found[p])
				}
			}
		}
	}
}

func BenchmarkLookup(b *testing.B) {
	for _, n := range []int{10, 10_000} {
		var table Table[int]
		for i := range n / 2 {
			table.Set(Prefix(fmt.Sprint("/sites/", i)), i)
			table.Set(Glob(fmt.Sprint("/sites/", i, "/*.m3u8")), i)
		}
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			for b.Loop() {
				table.Lookup("/sites/3/live/720p/index.m3u8")
			}
		})
	}
}
