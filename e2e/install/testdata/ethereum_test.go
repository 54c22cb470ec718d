package main

import (
	"errors"
	"math/big"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/ethereum/go-ethereum/beacon/engine"
	"github.com/ethereum/go-ethereum/common"
	"github.com/ethereum/go-ethereum/core/types"
	"github.com/ethereum/go-ethereum/crypto/kzg4844"
	"github.com/ethereum/go-ethereum/trie"
	"github.com/holiman/uint256"
	"github.com/shopspring/decimal"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func simulate(t *testing.T, run func(*testing.T, *testnet.Sim)) {
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 2)
		net.DiscoverAll(t.Context())
		run(t, net)
	})
}

// latest keeps the last command.
type latest[T any] struct {
	groups.Snapshots
	value T
}

func (*latest[T]) Signature() id.ID                     { return id.Of("latest") }
func (l *latest[T]) Apply(_ groups.ApplyContext, v T) T { l.value = v; return v }
func (l *latest[T]) Query(struct{}) T                   { return l.value }

func newLatest[T any]() *latest[T] {
	l := new(latest[T])
	l.Snapshots = groups.SnapshotsOf(&l.value)
	return l
}

// pass sends v through a stream, then a map, and then a group to another node.
func pass[T any](t *testing.T, v T) T {
	simulate(t, func(t *testing.T, net *testnet.Sim) {
		ctx, a, b := t.Context(), net.Node(0), net.Node(1)
		consumer := must(streams.Consume[T](b))
		if err := must(streams.Produce[T](a)).Send(ctx, v); err != nil {
			t.Fatal(err)
		}
		v = must(consumer.Recv(ctx))

		replica := must(collections.NewMap[int, T](b, "values"))
		must(must(collections.NewMap[int, T](a, "values")).Put(ctx, 1, v))
		if err := replica.Strong(ctx); err != nil {
			t.Fatal(err)
		}
		v, _ = replica.Get(1)

		key := groups.RandomKey()
		member := must(groups.Join(b, key, newLatest[T]))
		must(must(groups.Join(a, key, newLatest[T])).Execute(ctx, v))
		v = must(member.Query(ctx, struct{}{}, groups.Strong)).Value
	})
	return v
}

func TestBlockAndPayload(t *testing.T) {
	header := &types.Header{Number: big.NewInt(1), Difficulty: new(big.Int), BaseFee: big.NewInt(7)}
	body := &types.Body{Transactions: types.Transactions{types.NewTx(&types.DynamicFeeTx{Gas: 21000})}, Withdrawals: types.Withdrawals{}}
	block := types.NewBlock(header, body, nil, trie.NewStackTrie(nil))
	if got := pass(t, block); got.Hash() != block.Hash() || len(got.Transactions()) != 1 {
		t.Errorf("got the block %v", got.Header())
	}
	payload := pass(t, *engine.BlockToExecutableData(block, new(big.Int), nil, nil).ExecutionPayload)
	if _, err := engine.ExecutableDataToBlock(payload, nil, nil, nil); err != nil {
		t.Errorf("the payload of a block without withdrawals: %v", err)
	}
}

func TestReceipts(t *testing.T) {
	log := &types.Log{Topics: []common.Hash{{1}}, Data: []byte{2}, Index: 3}
	want := types.Receipts{{Status: 1, GasUsed: 21000, TxHash: common.Hash{7}, BlockNumber: big.NewInt(9)}, {Logs: []*types.Log{log}}}
	if got := pass(t, want); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v and %+v", got[0], got[1])
	}
	_, err := codec.Must(codec.For[types.Receipts](codec.Unregistered[types.Receipt]())).Append(nil, &want)
	if !errors.Is(err, codec.ErrValue) || !strings.Contains(err.Error(), "codec.Register[types.Receipt]") {
		t.Errorf("without a codec: %v", err)
	}
}

func TestBlobs(t *testing.T) {
	tx := types.NewTx(&types.BlobTx{Sidecar: &types.BlobTxSidecar{Blobs: make([]kzg4844.Blob, 6),
		Commitments: make([]kzg4844.Commitment, 6), Proofs: make([]kzg4844.Proof, 6)}})
	if got := pass(t, types.Transactions{tx, tx}); len(got[1].BlobTxSidecar().Blobs) != 6 {
		t.Error("the sidecar is missing")
	}
}

// Keys are in the order of their values, or are rejected.
func TestUint256Keys(t *testing.T) {
	simulate(t, func(t *testing.T, net *testnet.Sim) {
		bids, err := collections.NewMap[uint256.Int, uint64](net.Node(0), "bids")
		want := []uint64{1, 5, 18, 20, 40}
		for _, ether := range want {
			if err == nil {
				_, err = bids.Put(t.Context(), *new(uint256.Int).Mul(uint256.NewInt(ether), uint256.NewInt(1e18)), ether)
			}
		}
		if err != nil {
			if !strings.Contains(err.Error(), "codec.Register") {
				t.Errorf("the error has no remedy: %v", err)
			}
		} else if got := slices.Collect(bids.Values()); !slices.Equal(got, want) {
			t.Errorf("got %v", got)
		}
	})
}

func TestCompareAndSwapUnsetDecimal(t *testing.T) {
	type account struct {
		Nonce   uint64
		Balance decimal.Decimal
	}
	simulate(t, func(t *testing.T, net *testnet.Sim) {
		accounts := must(collections.NewMap[string, account](net.Node(0), "accounts"))
		must(accounts.Put(t.Context(), "a", account{Nonce: 1}))
		read, _ := accounts.Get("a")
		if !must(accounts.CompareAndSwap(t.Context(), "a", read, account{Nonce: 2})).OK {
			t.Error("the value that was read does not match")
		}
	})
}
