package credentials

import (
	"testing"
)

func TestCachedTokenAllocatesNothing(t *testing.T) {
	c := withKeys(t)
	query := "token=" + signedToken(t, Claim{Path: "/vod/movie", Class: "gold"})
	v := httpViewer("/vod/movie/1.ts", query)
	ctx := t.Context()
	if got := testing.AllocsPerRun(100, func() {
		v.Query = query
		if err := c.Check(ctx, &v, signedAt); err != nil {
			t.Error(err)
		}
	}); got != 0 {
		t.Errorf("%v allocations", got)
	}
}

func BenchmarkCheckSigned(b *testing.B) {
	c := withKeys(b)
	queries := make([]string, 2*maxCachedGrants) // each token is evicted before it is used again
	for i := range queries {
		queries[i] = "token=" + signedToken(b, Claim{Path: "/vod/movie", Class: "gold", Max: i})
	}
	v, ctx, i := httpViewer("/vod/movie/1.ts", ""), b.Context(), 0
	b.ReportAllocs()
	for b.Loop() {
		v.Query = queries[i%len(queries)]
		i++
		if err := c.Check(ctx, &v, signedAt); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkCheckCached(b *testing.B) {
	c := withKeys(b)
	query := "token=" + signedToken(b, Claim{Path: "/vod/movie", Class: "gold"})
	v, ctx := httpViewer("/vod/movie/1.ts", query), b.Context()
	b.ReportAllocs()
	for b.Loop() {
		v.Query = query
		if err := c.Check(ctx, &v, signedAt); err != nil {
			b.Fatal(err)
		}
	}
}
