// Package prototest holds two versions of the protobuf message test.Bid, as protoc would generate them for two programs:
//
//	message Bid {
//		oneof side { int64 buy = 1; int64 sell = 6; } // sell is new in version 2
//		int64 amount = 2;
//		int64 refund = 3; // new in version 2
//		Bid parent = 4;
//		repeated Bid legs = 5;
//		map<string, Bid> by_venue = 7;
//		bytes memo = 8;
//	}
package prototest

import (
	"reflect"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/runtime/protoimpl"
	"google.golang.org/protobuf/types/descriptorpb"
)

// BidV1 is the first version of the message.
type BidV1 struct {
	Side             Side              `protobuf_oneof:"side"`
	Amount           int64             `protobuf:"varint,2,opt,name=amount,proto3"`
	Parent           *BidV1            `protobuf:"bytes,4,opt,name=parent,proto3"`
	Legs             []*BidV1          `protobuf:"bytes,5,rep,name=legs,proto3"`
	ByVenue          map[string]*BidV1 `protobuf:"bytes,7,rep,name=by_venue,proto3" protobuf_key:"bytes,1,opt,name=key,proto3" protobuf_val:"bytes,2,opt,name=value,proto3"`
	Memo             []byte            `protobuf:"bytes,8,opt,name=memo,proto3"`
	XXX_unrecognized []byte            //lint:ignore ST1003 The protobuf runtime looks for this name.
}

// BidV2 is the second version of the message.
type BidV2 struct {
	Side             Side              `protobuf_oneof:"side"`
	Amount           int64             `protobuf:"varint,2,opt,name=amount,proto3"`
	Refund           int64             `protobuf:"varint,3,opt,name=refund,proto3"`
	Parent           *BidV2            `protobuf:"bytes,4,opt,name=parent,proto3"`
	Legs             []*BidV2          `protobuf:"bytes,5,rep,name=legs,proto3"`
	ByVenue          map[string]*BidV2 `protobuf:"bytes,7,rep,name=by_venue,proto3" protobuf_key:"bytes,1,opt,name=key,proto3" protobuf_val:"bytes,2,opt,name=value,proto3"`
	Memo             []byte            `protobuf:"bytes,8,opt,name=memo,proto3"`
	XXX_unrecognized []byte            //lint:ignore ST1003 The protobuf runtime looks for this name.
}

// Side is a [*Buy] or, in version 2, a [*Sell].
type Side interface{ isSide() }

// Buy is a [Side].
type Buy struct {
	Buy int64 `protobuf:"varint,1,opt,name=buy,proto3,oneof"`
}

// Sell is a [Side].
type Sell struct {
	Sell int64 `protobuf:"varint,6,opt,name=sell,proto3,oneof"`
}

func (*Buy) isSide()  {}
func (*Sell) isSide() {}

var infoV1, infoV2 = infoOf(reflect.TypeFor[*BidV1](), false), infoOf(reflect.TypeFor[*BidV2](), true)

// ProtoReflect implements [proto.Message].
func (m *BidV1) ProtoReflect() protoreflect.Message { return infoV1.MessageOf(m) }

// ProtoReflect implements [proto.Message].
func (m *BidV2) ProtoReflect() protoreflect.Message { return infoV2.MessageOf(m) }

func infoOf(t reflect.Type, isV2 bool) *protoimpl.MessageInfo {
	m := &descriptorpb.DescriptorProto{Name: new("Bid"), OneofDecl: []*descriptorpb.OneofDescriptorProto{{Name: new("side")}}}
	add := func(name string, number int32, kind descriptorpb.FieldDescriptorProto_Type) *descriptorpb.FieldDescriptorProto {
		f := &descriptorpb.FieldDescriptorProto{Name: &name, Number: &number, Type: &kind}
		if kind == descriptorpb.FieldDescriptorProto_TYPE_MESSAGE {
			f.TypeName = new(".test.Bid")
		}
		m.Field = append(m.Field, f)
		return f
	}
	const integer, message = descriptorpb.FieldDescriptorProto_TYPE_INT64, descriptorpb.FieldDescriptorProto_TYPE_MESSAGE
	info := &protoimpl.MessageInfo{GoReflectType: t, OneofWrappers: []any{(*Buy)(nil), (*Sell)(nil)}}
	add("buy", 1, integer).OneofIndex = proto.Int32(0)
	if isV2 {
		add("sell", 6, integer).OneofIndex = proto.Int32(0)
		add("refund", 3, integer)
	}
	add("amount", 2, integer)
	add("parent", 4, message)
	add("legs", 5, message).Label = descriptorpb.FieldDescriptorProto_LABEL_REPEATED.Enum()
	add("memo", 8, descriptorpb.FieldDescriptorProto_TYPE_BYTES)
	bid := m
	m = &descriptorpb.DescriptorProto{Name: new("ByVenueEntry"), Options: &descriptorpb.MessageOptions{MapEntry: new(true)}}
	add("key", 1, descriptorpb.FieldDescriptorProto_TYPE_STRING)
	add("value", 2, message)
	bid.NestedType, m = append(bid.NestedType, m), bid
	byVenue := add("by_venue", 7, message)
	byVenue.Label, byVenue.TypeName = descriptorpb.FieldDescriptorProto_LABEL_REPEATED.Enum(), new(".test.Bid.ByVenueEntry")
	file, err := protodesc.NewFile(&descriptorpb.FileDescriptorProto{Name: new("bid.proto"), Package: new("test"),
		Syntax: new("proto3"), MessageType: []*descriptorpb.DescriptorProto{m}}, nil)
	if err != nil {
		panic(err)
	}
	info.Desc = file.Messages().Get(0)
	return info
}
