package cachecontrol

import (
	"net/http"
	"reflect"
	"strings"
	"testing"
)

func TestOnlyALowerTierSeesThroughPrivate(t *testing.T) {
	for _, want := range []http.Header{
		{},
		{"Cache-Control": {"public, max-age=60"}},
		{"Cache-Control": {"no-cache"}, "Cdn-Cache-Control": {"max-age=600"}},
	} {
		h := want.Clone()
		if RestoreForTier(h) {
			t.Errorf("%v counts as marked", want)
		}
		MarkPrivateAboveTier(h)
		if !strings.Contains(h.Get("Cache-Control"), "private") || strings.Contains(h.Get("Cdn-Cache-Control"), "600") {
			t.Errorf("a CDN may store %v", h)
		}
		if !RestoreForTier(h) || !reflect.DeepEqual(h, want) {
			t.Errorf("a lower tier gets %v, want %v", h, want)
		}
	}
}
