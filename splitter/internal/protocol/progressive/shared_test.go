package progressive

import (
	"net/http"
	"testing"
)

func TestOnlyStationIgnoresEndOfRange(t *testing.T) {
	f := func(span string, isStation, want bool) {
		r := &http.Request{Header: http.Header{"Range": {span}}}
		if got := (&sharedResponse{isStation: isStation}).suits(r); got != want {
			t.Errorf("%q, station %v: joins %v", span, isStation, got)
		}
	}
	f("bytes=0-1", true, true)
	f("bytes=0-1", false, false)
	f("bytes=0-", false, true)
}
