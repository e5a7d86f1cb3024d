package httprule

import (
	"net/http"
	"testing"
)

func TestCustomHeadersIdentifyOnlyWhatAnOriginMayJudge(t *testing.T) {
	want := CustomHeadersOf(http.Header{"X-Device": {"tv"}, "X-Api-Key": {"a"}})
	var lowerCase CustomHeaders
	for _, field := range [][2]string{
		{"x-api-key", "a"}, {"x-request-id", "1"}, {"cmcd-request", "bl=1"}, {"x-amz-cf-id", "2"}, {"x-device", "tv"},
	} {
		lowerCase.Add(field[0], field[1])
	}
	if lowerCase != want {
		t.Error("the order, the case of names, or a header that changes with each request counts")
	}
	for _, other := range []http.Header{
		{"X-Device": {"tv"}},
		{"X-Device": {"tv"}, "X-Api-Key": {"b"}},
		{"X-Device": {"a"}, "X-Api-Key": {"tv"}},
	} {
		if CustomHeadersOf(other) == want {
			t.Errorf("%v has the same checksum", other)
		}
	}
}
