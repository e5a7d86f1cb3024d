package ctl

import (
	"encoding/json"
	"testing"

	"weir/proxy/proxytest"
)

func TestStreamsListsProblems(t *testing.T) {
	var feeds feedList
	proxytest.Must(t, json.Unmarshal([]byte(`{"parts": {"splitter": {"feeds": [
		{"path": "/a"}, {"path": "/b", "problem": "no keyframe", "warnings": ["no audio"]}]}}}`), &feeds))
	l := streamList{Problems: feeds.problems()}
	if got, want := l.table().Footer, "0 streams with viewers\n/b: no keyframe\n/b: no audio"; got != want {
		t.Errorf("footer %q, want %q", got, want)
	}
}
