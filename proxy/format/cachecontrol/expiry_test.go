package cachecontrol_test

import (
	"net/http"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/cachecontrol"
)

func encodeFields(fields string) proxy.EncodedHeader {
	return []byte("HTTP/1.1 200 OK\r\n" + strings.ReplaceAll(fields, "|", "\r\n") + "\r\n\r\n")
}

func TestExpireBy(t *testing.T) {
	const now = "|Date: Sat, 01 Jan 2000 00:00:00 GMT"
	f := func(fields, want string) {
		synctest.Test(t, func(t *testing.T) {
			end, h := time.Now().Add(100*time.Second), encodeFields(fields).Decode()
			cachecontrol.ExpireBy(h, end)
			encoded := proxy.EncodedHeader(cachecontrol.ExpireByEncoded(encodeFields(fields), end))
			for _, got := range []http.Header{h, encoded.Decode()} {
				if !reflect.DeepEqual(got, encodeFields(want).Decode()) {
					t.Errorf("%s: got %v, want %s", fields, got, want)
				}
			}
		})
	}
	for _, same := range []string{
		"Cache-Control: max-age=0, s-maxage=1|Age: 1", "Cache-Control: max-age=100", "Etag: max-age=500",
		"X-Accel-Expires: 0", "Edge-Control: no-store", "Expires: 0",
	} {
		f(same, same)
	}
	f("Cache-Control: public, max-age=60, s-maxage=500", "Cache-Control: public, max-age=60, s-maxage=100"+now)
	f("Cache-Control: max-age=86400|Age: 3600|Date: old", "Cache-Control: max-age=100"+now)
	f("Cache-Control: max-age=200|Age: 190", "Cache-Control: max-age=10"+now)
	f("Cache-Control: max-age=60, stale-if-error=60", "Cache-Control: max-age=60, stale-if-error=40"+now)
	f("Cdn-Cache-Control: max-age=99999999999999999999", "Cdn-Cache-Control: max-age=100"+now)
	f("Surrogate-Control: max-age=300+600", "Surrogate-Control: max-age=100"+now)
	f("X-Accel-Expires: @2000000000|Edge-Control: cache-maxage=1d", "X-Accel-Expires: 100|Edge-Control: no-store"+now)
	f("Expires: Sun, 02 Jan 2000 00:00:00 GMT", "Expires: Sat, 01 Jan 2000 00:01:40 GMT"+now)
}

func TestExpireByEncodedDoesNotAllocate(t *testing.T) {
	end, b := time.Now().Add(time.Hour), make([]byte, 0, 512)
	for _, fields := range []string{"Cache-Control: max-age=60|Age: 1", "Cache-Control: max-age=86400|Age: 1"} {
		header := encodeFields(fields)
		if n := testing.AllocsPerRun(10, func() { cachecontrol.ExpireByEncoded(append(b, header...), end) }); n > 0 {
			t.Errorf("%s: %v allocations", fields, n)
		}
	}
}

func FuzzExpireByEncoded(f *testing.F) {
	f.Add("Cache-Control: max-age=500, stale-if-error=9|Age: 3")
	f.Fuzz(func(t *testing.T, fields string) {
		got := cachecontrol.ExpireByEncoded(encodeFields(fields), time.Now().Add(time.Minute))
		if !strings.HasSuffix(string(got), "\r\n\r\n") {
			t.Errorf("%q has no end", got)
		}
	})
}
