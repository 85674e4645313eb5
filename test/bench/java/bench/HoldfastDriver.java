package bench;

import holdfast.client.Holdfast;

final class HoldfastDriver {
    private HoldfastDriver() {}

    public static void main(String[] arguments) throws Exception {
        Generator.serve(target -> {
            Holdfast client = Holdfast.builder().servers(target).build();
            return () -> client::acquire;
        });
    }
}
