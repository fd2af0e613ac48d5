//! Does what `wasm-bindgen --target web MODULE --out-dir DIRECTORY` does, with far fewer dependencies.

fn main() {
    let [_, module, directory] =
        Vec::from_iter(std::env::args()).try_into().expect("a module and a directory");
    wasm_bindgen_cli_support::Bindgen::new()
        .input_path(module)
        .web(true)
        .unwrap()
        .generate(directory)
        .unwrap();
}
