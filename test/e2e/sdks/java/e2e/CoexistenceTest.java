package e2e;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;

import com.google.protobuf.Any;
import com.google.protobuf.ByteString;
import com.google.protobuf.Empty;
import holdfast.client.Lease;
import io.grpc.CallOptions;
import io.grpc.ManagedChannel;
import io.grpc.ManagedChannelBuilder;
import io.grpc.MethodDescriptor;
import io.grpc.protobuf.ProtoUtils;
import io.grpc.stub.ClientCalls;
import org.junit.jupiter.api.Test;

/** Runs with the application's own gRPC, Netty and protobuf on the class path. */
class CoexistenceTest extends Fixture {
    @Test
    void worksBesideAnotherGrpcClientOfTheSameService() {
        // Any has the wire format of GetHoldersRequest, and needs no generated stub.
        var request = Any.newBuilder().setValue(ByteString.copyFromUtf8(name)).build();
        var getHolders = MethodDescriptor.newBuilder(
                        ProtoUtils.marshaller(Any.getDefaultInstance()),
                        ProtoUtils.marshaller(Empty.getDefaultInstance()))
                .setType(MethodDescriptor.MethodType.UNARY)
                .setFullMethodName("holdfast.v1.LockService/GetHolders")
                .build();
        ManagedChannel channel =
                ManagedChannelBuilder.forTarget(SERVER).usePlaintext().build();
        own(channel::shutdownNow);
        try (Lease lease = client.acquire(name)) {
            Empty answer = ClientCalls.blockingUnaryCall(channel, getHolders, CallOptions.DEFAULT, request);
            assertThat(answer.toByteArray()).containsSequence(lease.id().getBytes(UTF_8));
        }
    }

    @Test
    void theClientSetsNoPropertyOfTheApplicationsNetty() {
        client.acquire(name).close();
        assertThat(System.getProperties().stringPropertyNames()).noneMatch(key -> key.startsWith("io.netty."));
    }
}
