package qwerq

import "testing"

type namedJob string

func (j namedJob) Name() string { return string(j) }

func TestAllJobsShareTheMostSpecificLimit(t *testing.T) {
	erase, resize := namedJob("photos.erase"), namedJob("photos.resize")
	gpu := Limit(NewSharedLimit(8))
	for _, test := range []struct {
		worker  int
		options []ConsumeOption
		want    [4]uint32 // the limit and concurrency of erase, then of resize
	}{
		{0, nil, [4]uint32{1, 1, 1, 1}},
		{3, nil, [4]uint32{3, 3, 3, 3}},
		{3, []ConsumeOption{Concurrency(4)}, [4]uint32{4, 4, 4, 4}},
		{0, []ConsumeOption{ForJob(erase, Concurrency(1)), Concurrency(4)}, [4]uint32{4, 1, 4, 4}},
		{0, []ConsumeOption{Concurrency(4), ForJob(resize, gpu)}, [4]uint32{4, 4, 8, 8}},
		{0, []ConsumeOption{Concurrency(4), gpu}, [4]uint32{8, 4, 8, 4}},
	} {
		c, p := newScripted(t).dial()
		optionsOf := NewRouter(c, erase, resize).Options(test.options)
		runs(t, &Worker{Concurrency: test.worker, Handlers: []Handler{
			c.Handler(erase.Name(), succeed, optionsOf(erase)...),
			c.Handler(resize.Name(), succeed, optionsOf(resize)...),
		}})

		a, b := p.opens("default"), p.opens("default")
		got := [4]uint32{a.SharedLimit, a.Concurrency, b.SharedLimit, b.Concurrency}
		if got != test.want || (a.SharedLimitID == b.SharedLimitID) != (a.SharedLimit == b.SharedLimit) {
			t.Errorf("%+v and %+v, want %v", a, b, test.want)
		}
	}
}
