package qwerq

import (
	"bufio"
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

// What a client does when brokers are nodes of a cluster: it finds the leader, follows it, and what it publishes is stored once.

// newNode is a scripted node of a cluster.
func newNode(t *testing.T) *scripted {
	t.Helper()
	b := newScripted(t)
	b.ack.Features = []string{featureCluster}
	return b
}

func notLeading(leader *scripted) *wireError {
	said := ErrNotLeader.toWire("this node does not lead")
	if leader == nil {
		said.RetryAfterMS = 1
	} else {
		said.Details = map[string]string{"leader": leader.address()}
	}
	return said
}

// redirect takes a connection and says that this node does not lead.
func (b *scripted) redirect(leader *scripted) {
	b.t.Helper()
	p := b.acceptBare()
	p.expect(opHello, &wireHello{})
	p.send(opError, 0, notLeading(leader))
	p.conn.Close()
}

type dialled struct {
	client *Client
	err    error
}

// dialling dials beside the test; the client ends with it.
func dialling(t *testing.T, address string, options ...DialOption) <-chan dialled {
	done := make(chan dialled, 1)
	go func() {
		c, err := Dial(ctx, address, append([]DialOption{WithReconnect(Reconnect{Max: 1})}, options...)...)
		if err == nil {
			t.Cleanup(c.kill)
		}
		done <- dialled{c, err}
	}()
	return done
}

func (b *scripted) leads(done <-chan dialled) (*Client, *peer) {
	b.t.Helper()
	p := b.accept()
	d := <-done
	if d.err != nil {
		b.t.Fatal(d.err)
	}
	return d.client, p
}

func keysOf(publish *wirePublish) []string {
	var keys []string
	for _, item := range publish.Items {
		keys = append(keys, item.IdempotencyKey)
	}
	return keys
}

func TestANodeThatDoesNotLeadSendsTheClientToTheOneThatDoes(t *testing.T) {
	follower, leader := newNode(t), newNode(t)
	done := dialling(t, follower.address())
	follower.redirect(leader)
	p := leader.acceptBare()
	var hello wireHello
	p.expect(opHello, &hello)
	if !slices.Equal(hello.Features, []string{"cluster"}) {
		t.Errorf("features %q", hello.Features)
	}
	p.send(opHelloAck, 0, &leader.ack)
	if d := <-done; d.err != nil {
		t.Fatal(d.err)
	}
}

func TestALeaderThatIsGoneDoesNotKeepTheClientFromTheOtherNodes(t *testing.T) {
	one, other, gone := newNode(t), newNode(t), newNode(t)
	gone.listener.Close()
	done := dialling(t, one.address()+", "+other.address())
	// Both still believe in it, and then one of them leads, whichever is asked first.
	led := make(chan struct{}, 2)
	for _, b := range []*scripted{one, other} {
		go func() {
			b.redirect(gone)
			if conn, err := b.listener.Accept(); err == nil {
				p := &peer{b.t, conn, bufio.NewReader(conn)}
				defer conn.Close()
				p.expect(opHello, &wireHello{})
				p.send(opHelloAck, 0, &b.ack)
			}
			led <- struct{}{}
		}()
	}
	if d := <-done; d.err != nil {
		t.Fatal(d.err)
	}
	one.listener.Close()
	other.listener.Close()
	<-led
	<-led
}

func TestAClientThatIsToldOfNoLeaderAsksAgain(t *testing.T) {
	node := newNode(t)
	done := dialling(t, node.address())
	node.redirect(nil)
	node.redirect(nil)
	node.leads(done)
}

func TestAfterALostConnectionTheLastLeaderIsAskedFirst(t *testing.T) {
	seed, last, next := newNode(t), newNode(t), newNode(t)
	done := dialling(t, seed.address())
	seed.redirect(last)
	_, p := last.leads(done)
	seed.listener.Close()
	p.conn.Close()
	last.redirect(next)
	next.accept()
}

func TestAPublishWhoseLeaderIsLostIsSentAgainUnderTheSameKey(t *testing.T) {
	b := newNode(t)
	c, p := b.dial()
	plain, err := c.Submit(ctx, "q", []byte("plain"))
	if err != nil {
		t.Fatal(err)
	}
	var first wirePublish
	p.expect(opPublish, &first)
	keyed, err := c.Submit(ctx, "q", []byte("keyed"), IdempotencyKey("k"))
	if err != nil {
		t.Fatal(err)
	}
	var second wirePublish
	p.expect(opPublish, &second)
	if key := keysOf(&first)[0]; !strings.HasPrefix(key, retryMark) || !strings.HasSuffix(key, "1.0") || len(key) != 1+retryClientChars+3 {
		t.Errorf("key %q", key)
	}
	if !slices.Equal(keysOf(&second), []string{"k"}) {
		t.Errorf("keys %q", keysOf(&second))
	}
	p.conn.Close()
	p = b.accept()
	duplicate := true
	for i, want := range []*wirePublish{&first, &second} {
		var again wirePublish
		id := p.expect(opPublish, &again)
		if !reflect.DeepEqual(&again, want) {
			t.Errorf("%+v instead of %+v", again, want)
		}
		seq := uint64(4 + i)
		p.send(opPublishAck, id, &wirePublishAck{Results: []*wirePublishResult{{ID: make([]byte, 16), Seq: &seq, Duplicate: duplicate, Resent: i == 0}}})
	}
	// The caller published it once; what its own key says is its own affair.
	if got, err := plain.Wait(ctx); err != nil || got.Seq != 4 || got.Duplicate {
		t.Errorf("%+v %v", got, err)
	}
	if got, err := keyed.Wait(ctx); err != nil || got.Seq != 5 || !got.Duplicate {
		t.Errorf("%+v %v", got, err)
	}
}

func TestAClientThatGivesUpSaysOfWhatItHasSentThatItMayBeStored(t *testing.T) {
	b := newNode(t)
	c, p := b.dial(WithReconnect(Reconnect{Attempts: -1}))
	receipt, err := c.Submit(ctx, "q", []byte("m"))
	if err != nil {
		t.Fatal(err)
	}
	p.expect(opPublish, &wirePublish{})
	p.conn.Close()
	var lost *DisconnectedError
	if _, err := receipt.Wait(ctx); !errors.As(err, &lost) || !lost.MaybeStored {
		t.Error(err)
	}
}

func TestARefusalByANodeThatLeadsNoMoreIsNoAnswer(t *testing.T) {
	for _, byItem := range []bool{false, true} {
		b, next := newNode(t), newNode(t)
		c, p := b.dial()
		receipt, err := c.Submit(ctx, "q", []byte("m"))
		if err != nil {
			t.Fatal(err)
		}
		var first, again wirePublish
		id := p.expect(opPublish, &first)
		if byItem {
			p.send(opPublishAck, id, &wirePublishAck{Results: []*wirePublishResult{{Error: notLeading(next)}}})
		} else {
			p.send(opError, id, notLeading(next))
		}
		p.expectGone()
		p = next.accept()
		id = p.expect(opPublish, &again)
		if !reflect.DeepEqual(first, again) {
			t.Errorf("%+v instead of %+v", again, first)
		}
		p.acceptPublish(id, &again, 7)
		if got, err := receipt.Wait(ctx); err != nil || got.Seq != 7 {
			t.Errorf("%+v %v", got, err)
		}
	}
}

func TestAnAtomicBatchIsSentAgainAsAWhole(t *testing.T) {
	b := newNode(t)
	c, p := b.dial()
	done := in(func() error {
		_, err := c.PublishAtomic(ctx, "q", []Outgoing{{Payload: []byte("1")}, {Payload: []byte("2")}})
		return err
	})
	var first, again wirePublish
	p.expect(opPublish, &first)
	p.conn.Close()
	p = b.accept()
	id := p.expect(opPublish, &again)
	if keys := keysOf(&again); !reflect.DeepEqual(first, again) || !again.Atomic || keys[0] == keys[1] {
		t.Errorf("%+v instead of %+v", again, first)
	}
	p.acceptPublish(id, &again, 0)
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func TestWhatTheBrokerMayHaveForgottenIsNotSentAgain(t *testing.T) {
	c := &Client{cluster: true, retryKeys: newRetryKeys(), window: newWindow(10, 1000)}
	late, fresh := &batch{lostAt: time.Now().Add(-retryBudget - time.Second)}, &batch{lostAt: time.Now()}
	for _, b := range []*batch{late, fresh} {
		item, keyed, retry := c.withKey([]byte("m"), false)
		b.append(item, keyed, retry, 0, 0)
	}
	if c.inTime(fresh) != fresh || c.inTime(late) != nil {
		t.Error("the wrong one is late")
	}
	var lost *DisconnectedError
	if _, err := late.entries[0].receipt.Wait(ctx); !errors.As(err, &lost) || !lost.MaybeStored {
		t.Error(err)
	}
}

func TestASubmitFailsAfterTheRetryBudgetEvenIfTheBrokerStaysDown(t *testing.T) {
	b := newScripted(t)
	c, p := b.dial()
	receipt, err := c.Submit(ctx, "q", []byte("m"))
	if err != nil {
		t.Fatal(err)
	}
	p.expect(opPublish, &wirePublish{})
	b.listener.Close()
	p.conn.Close()
	for isRequeued := false; !isRequeued; time.Sleep(time.Millisecond) {
		c.mu.Lock()
		if isRequeued = !receipt.batch.lostAt.IsZero(); isRequeued {
			receipt.batch.lostAt = time.Now().Add(-retryBudget)
		}
		c.mu.Unlock()
	}
	<-receipt.done // Wait would fail it at once.
	var lost *DisconnectedError
	if _, err := receipt.Wait(ctx); !errors.As(err, &lost) || !lost.MaybeStored {
		t.Error(err)
	}
}

func TestACallWhoseLeaderIsLostSaysThatNobodyKnowsWhetherItRan(t *testing.T) {
	b, next := newNode(t), newNode(t)
	c, p := b.dial()
	done := in(func() error {
		_, err := c.Call(ctx, "q", []byte("m"))
		return err
	})
	p.expect(opCall, &wireCall{})
	p.send(opError, 0, notLeading(next))
	next.accept()
	if err := <-done; !errors.Is(err, ErrResponderLost) || !IsRetryable(err) || !strings.Contains(err.Error(), "whether it ran is not known") {
		t.Error(err)
	}
}

func TestSubscriptionsMoveToTheNewLeaderWithTheirLeases(t *testing.T) {
	b, next := newNode(t), newNode(t)
	c, p := b.dial()
	opened := make(chan *Subscription, 1)
	done := in(func() error {
		s, err := c.Subscribe(ctx, "q", Group("g"))
		opened <- s
		return err
	})
	consume := p.opens("g")
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	s := <-opened
	p.deliver(consume.Subscription, 60_000, 1)
	held, err := s.Next(ctx)
	if err != nil {
		t.Fatal(err)
	}
	p.send(opError, 0, notLeading(next))
	p = next.accept()
	consume.Resumes = true
	if again := p.opens("g"); !reflect.DeepEqual(again, consume) {
		t.Errorf("%+v instead of %+v", again, consume)
	}
	held.Ack()
	p.settles(opAck, 1)
	p.deliver(consume.Subscription, 60_000, 1)
	if d, err := s.Next(ctx); err != nil || d.Seq != 1 {
		t.Errorf("%v %v", d, err)
	}
}

func TestARoundHasTheLeaderFirstEverySeedOnceAndFewHops(t *testing.T) {
	seeds := addressesOf("a:1, b:1,,c:1")
	r := newRoute("b:1", seeds)
	first, _ := r.next()
	seen := map[string]bool{first: true}
	for address, more := r.next(); more; address, more = r.next() {
		seen[address] = true
	}
	if first != "b:1" || !slices.Equal(slices.Sorted(maps.Keys(seen)), seeds) {
		t.Errorf("%s first, then %v", first, seen)
	}
	r = newRoute("0:1", nil)
	for hop, want := range []string{"0:1", "1:1", "2:1", "3:1", ""} {
		if address, _ := r.next(); address != want {
			t.Errorf("hop %d: %q instead of %q", hop, address, want)
		}
		r.redirect("0:1")
		r.redirect(string(rune('1'+hop)) + ":1")
	}
}

func TestAKeyNamesItsClientItsNumberAndHowFarBackTheOldestOpenOneIs(t *testing.T) {
	keys := newRetryKeys()
	expect := func(want string) {
		t.Helper()
		if _, key := keys.take(); key != retryMark+keys.client+want {
			t.Errorf("%q instead of %s", key, want)
		}
	}
	expect("1.0")
	expect("2.1")
	expect("3.2")
	keys.settle(2)
	expect("4.3")
	keys.settle(1)
	expect("5.2")
	keys.settle(3)
	keys.settle(5)
	keys.settle(4)
	expect("6.0")
	if newRetryKeys().client == keys.client {
		t.Error("two clients have one name")
	}
	many := newRetryKeys()
	for range retryNumbersKept {
		many.take()
	}
	kept := many.isKept(1)
	many.take()
	if !kept || many.isKept(1) || !many.isKept(2) {
		t.Error("the wrong numbers are kept")
	}
}

func TestTheFirstConnectionEndsWithItsContextWhileNobodyLeads(t *testing.T) {
	node := newNode(t)
	ended, cancel := context.WithCancel(ctx)
	done := in(func() error { _, err := Dial(ended, node.address()); return err })
	node.redirect(nil)
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// inCluster answers the question that a client asks when it connects.
func (p *peer) inCluster(nodes ...*scripted) {
	p.t.Helper()
	status := wireClusterStatusResponse{NodeID: 1}
	for i, node := range nodes {
		status.Members = append(status.Members, &wireClusterMember{ID: uint64(i + 1), ClientAddress: node.address()})
	}
	p.conn.SetReadDeadline(time.Now().Add(waitTimeout))
	f, err := readFrame(p.reader, maxFrameBytesDefault)
	if err != nil || f.op != opClusterStatus {
		p.t.Fatalf("%s instead of the question who is in the cluster (%v)", f.op, err)
	}
	p.send(opClusterStatusResponse, f.id, &status)
}

func TestALeaderThatDoesNotAnswerIsLeftForTheOneThatLeadsInstead(t *testing.T) {
	silent, next := newNode(t), newNode(t)
	client, p := silent.leads(dialling(t, silent.address()))
	p.inCluster(silent, next)
	published := in(func() error { _, err := client.Publish(ctx, "orders", []byte("one")); return err })
	var first, again wirePublish
	p.expect(opPublish, &first)
	// An election takes a while, and nobody closes the first connection.
	next.redirect(silent)
	q := next.accept()
	id := q.expect(opPublish, &again)
	if !reflect.DeepEqual(&again, &first) {
		t.Errorf("%+v instead of %+v", again, first)
	}
	q.acceptPublish(id, &again, 0)
	if err := <-published; err != nil {
		t.Fatal(err)
	}
}

func TestAClientThatCannotReachTheAddressesThatNodesTellTriesThoseThatItWasGiven(t *testing.T) {
	for _, c := range []struct {
		here string
		want []string
	}{
		{"localhost:1", []string{"localhost:2", "b:1"}},
		{"a:1", []string{"b:1"}},
	} {
		if got := elsewhere([]string{"localhost:1", "localhost:2"}, c.here, []string{"b:1"}); !slices.Equal(got, c.want) {
			t.Errorf("from %s: %v", c.here, got)
		}
	}
}

func TestALeaderThatAnswersLateIsKeptWhileNobodyElseLeads(t *testing.T) {
	slow, other := newNode(t), newNode(t)
	client, p := slow.leads(dialling(t, slow.address()))
	p.inCluster(slow, other)
	published := in(func() error { _, err := client.Publish(ctx, "orders", []byte("one")); return err })
	var publish wirePublish
	id := p.expect(opPublish, &publish)
	other.redirect(slow)
	other.redirect(slow)
	p.acceptPublish(id, &publish, 0)
	if err := <-published; err != nil {
		t.Fatal(err)
	}
	// It is the same connection.
	published = in(func() error { _, err := client.Publish(ctx, "orders", []byte("two")); return err })
	var second wirePublish
	p.acceptPublish(p.expect(opPublish, &second), &second, 1)
	if err := <-published; err != nil {
		t.Fatal(err)
	}
}

// answerHellos takes all connections, and answers the HELLO of each with what `answer` gives for its number; nil: with nothing.
func (b *scripted) answerHellos(answer func(number int) any) {
	greet := func(conn net.Conn, number int) {
		defer conn.Close()
		reader := bufio.NewReader(conn)
		if _, err := readFrame(reader, maxFrameBytesDefault); err != nil {
			return
		}
		switch said := answer(number).(type) {
		case *wireHelloAck:
			conn.Write(appendFrame(nil, opHelloAck, 0, marshal(said)))
		case *wireError:
			conn.Write(appendFrame(nil, opError, 0, marshal(said)))
			return
		}
		io.Copy(io.Discard, reader)
	}
	go func() {
		for number := 1; ; number++ {
			conn, err := b.listener.Accept()
			if err != nil {
				return
			}
			go greet(conn, number)
		}
	}()
}

func TestANodeThatTakesConnectionsAndSaysNothingKeepsNobodyFromTheLeader(t *testing.T) {
	silent, leader := newNode(t), newNode(t)
	silent.answerHellos(func(number int) any {
		if number == 1 {
			return nil
		}
		return notLeading(leader)
	})
	leader.answerHellos(func(int) any { return &leader.ack })
	if d := <-dialling(t, silent.address()+","+leader.address(), WithConnectTimeout(time.Hour)); d.err != nil {
		t.Fatal(d.err)
	}
}

func TestALeaderThatIsSlowToAnswerGetsMoreTimeWhenTheOthersNameIt(t *testing.T) {
	follower, leader := newNode(t), newNode(t)
	follower.answerHellos(func(int) any { return notLeading(leader) })
	leader.answerHellos(func(number int) any {
		if number == 1 {
			return nil
		}
		return &leader.ack
	})
	if d := <-dialling(t, follower.address()+","+leader.address(), WithConnectTimeout(time.Hour)); d.err != nil {
		t.Fatal(d.err)
	}
}

// The receipt wakes the caller just as the client learns of the handover. Its call must either wait
// for the old leader's answer, or go to the next one. The race is brief, so the test repeats it.
func TestACallThatBeginsDuringAHandoverIsNotLost(t *testing.T) {
	for range 100 {
		node := newNode(t)
		c, former := node.dial()
		called := in(func() error {
			if _, err := c.Publish(ctx, "events", nil); err != nil {
				return err
			}
			_, err := c.Call(ctx, "prices", nil)
			return err
		})

		id := former.expect(opPublish, &wirePublish{})
		seq := uint64(0)
		ack := wirePublishAck{Results: []*wirePublishResult{{ID: make([]byte, 16), Seq: &seq}}}
		handover := notLeading(node)
		handover.Details["answers_calls"] = "true"
		frames := appendFrame(nil, opPublishAck, id, marshal(&ack))
		if _, err := former.conn.Write(appendFrame(frames, opError, 0, marshal(handover))); err != nil {
			t.Fatal(err)
		}
		turnedAway := ErrDraining.toWire("the broker is shutting down")
		turnedAway.CallNotStarted = true
		former.answerCalls(opError, turnedAway)

		go node.accept().answerCalls(opCallResponse, &wireCallResponse{})
		if err := <-called; err != nil {
			t.Fatal(err)
		}
		c.kill()
	}
}

// answerCalls replies to every CALL frame with answer, until the client closes the connection.
func (p *peer) answerCalls(op opcode, answer any) {
	defer p.conn.Close()
	for {
		f, err := readFrame(p.reader, maxFrameBytesDefault)
		if err == nil && f.op == opCall {
			_, err = p.conn.Write(appendFrame(nil, op, f.id, marshal(answer)))
		}
		if err != nil {
			return
		}
	}
}
