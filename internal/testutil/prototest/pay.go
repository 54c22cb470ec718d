package prototest

import (
	"reflect"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/runtime/protoimpl"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/known/anypb"
)

// PayV1 is the first version of a message that nests others in all three ways:
//
//	edition = "2023";
//	message Pay {
//		int64 amount = 1;
//		int64 fee = 2; // new in version 2
//		Pay nested = 3;
//		Pay delimited = 4 [features.message_encoding = DELIMITED];
//		google.protobuf.Any any = 5;
//	}
type PayV1 struct {
	Amount           *int64     `protobuf:"varint,1,opt,name=amount"`
	Nested           *PayV1     `protobuf:"bytes,3,opt,name=nested"`
	Delimited        *PayV1     `protobuf:"group,4,opt,name=delimited"`
	Any              *anypb.Any `protobuf:"bytes,5,opt,name=any"`
	XXX_unrecognized []byte     //lint:ignore ST1003 The protobuf runtime looks for this name.
}

// PayV2 is the second version of the message.
type PayV2 struct {
	Amount           *int64     `protobuf:"varint,1,opt,name=amount"`
	Fee              *int64     `protobuf:"varint,2,opt,name=fee"`
	Nested           *PayV2     `protobuf:"bytes,3,opt,name=nested"`
	Delimited        *PayV2     `protobuf:"group,4,opt,name=delimited"`
	Any              *anypb.Any `protobuf:"bytes,5,opt,name=any"`
	XXX_unrecognized []byte     //lint:ignore ST1003 The protobuf runtime looks for this name.
}

var payV1, payV2 = payInfoOf(reflect.TypeFor[*PayV1](), ""), payInfoOf(reflect.TypeFor[*PayV2](), `field { name: "fee" number: 2 type: TYPE_INT64 }`)

// ProtoReflect implements proto.Message.
func (m *PayV1) ProtoReflect() protoreflect.Message { return payV1.MessageOf(m) }

// ProtoReflect implements proto.Message.
func (m *PayV2) ProtoReflect() protoreflect.Message { return payV2.MessageOf(m) }

func payInfoOf(t reflect.Type, newFields string) *protoimpl.MessageInfo {
	var text descriptorpb.FileDescriptorProto
	err := prototext.Unmarshal([]byte(`name: "pay.proto" package: "test" syntax: "editions" edition: EDITION_2023
		dependency: "google/protobuf/any.proto"
		message_type { name: "Pay" field { name: "amount" number: 1 type: TYPE_INT64 } `+newFields+`
			field { name: "nested" number: 3 type: TYPE_MESSAGE type_name: ".test.Pay" }
			field { name: "delimited" number: 4 type: TYPE_MESSAGE type_name: ".test.Pay" options { features { message_encoding: DELIMITED } } }
			field { name: "any" number: 5 type: TYPE_MESSAGE type_name: ".google.protobuf.Any" } }`), &text)
	if err != nil {
		panic(err)
	}
	file, err := protodesc.NewFile(&text, protoregistry.GlobalFiles)
	if err != nil {
		panic(err)
	}
	return &protoimpl.MessageInfo{GoReflectType: t, Desc: file.Messages().Get(0)}
}
