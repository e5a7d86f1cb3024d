package cachecontrol

import (
	"net/http"
	"reflect"
	"testing"
	"time"
)

func TestLimit(t *testing.T) {
	const cc, past, future = "Cache-Control", "Thu, 01 Jan 1970 00:00:01 GMT", "Fri, 01 Jan 2100 00:00:00 GMT"
	for _, c := range []struct{ header, want http.Header }{
		{http.Header{}, http.Header{}},
		{http.Header{cc: {"no-cache, max-age=1"}}, http.Header{cc: {"no-cache, max-age=1"}}},
		{http.Header{cc: {`public, Max-Age="60"`, "s-maxage=99999999999999999999999"}},
			http.Header{cc: {"public, Max-Age=2,s-maxage=2"}}},
		{http.Header{"Cdn-Cache-Control": {"max-age=60"}}, http.Header{"Cdn-Cache-Control": {"max-age=2"}}},
		{http.Header{"Expires": {future}}, http.Header{cc: {"max-age=2"}}},
		{http.Header{"Expires": {past}}, http.Header{"Expires": {past}}},
	} {
		if Limit(c.header, 2500*time.Millisecond); !reflect.DeepEqual(c.header, c.want) {
			t.Errorf("got %v, want %v", c.header, c.want)
		}
	}
}
