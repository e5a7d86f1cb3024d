package fetch

import (
	"net/http"
	"testing"
)

func TestEndlessLengthsAreNoFiles(t *testing.T) {
	for length, want := range map[int64]bool{
		0: true, 1 << 31: true, -1: false, 1<<31 - 1: false, 1<<32 - 1: false, 1<<63 - 1: false,
	} {
		res := ProbedResponse{Response: &http.Response{ContentLength: length}}
		if got := res.IsFile(); got != want {
			t.Errorf("Content-Length %d: IsFile is %v", length, got)
		}
	}
}
