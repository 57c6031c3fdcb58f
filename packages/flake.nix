{
  description = "A Kafka-compatible server, and a command line for consumer groups";

  inputs.nixpkgs.url = "github:NixOS/nixpkgs/nixpkgs-unstable";

  outputs = { self, nixpkgs }:
    let
      systems = [ "x86_64-linux" "aarch64-linux" "x86_64-darwin" "aarch64-darwin" ];
      manifest = (builtins.fromTOML (builtins.readFile ./Cargo.toml)).workspace.package;
    in
    {
      packages = nixpkgs.lib.genAttrs systems (system: {
        default = nixpkgs.legacyPackages.${system}.rustPlatform.buildRustPackage {
          pname = "milepost";
          version = manifest.version;
          src = self;
          cargoLock.lockFile = ./Cargo.lock;
          cargoBuildFlags = [ "--package" "milepost-cli" ];
          # `cargo xtask test` needs Kafka's clients in many languages.
          doCheck = false;
          meta = {
            description = "Kafka-compatible server, and command line for consumer groups";
            license = nixpkgs.lib.licenses.asl20;
            mainProgram = "milepost";
          };
        };
      });
    };
}
